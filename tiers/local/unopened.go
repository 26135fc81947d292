package local

import (
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// Checkpoints is what a data directory has recorded about its logs.
type Checkpoints struct {
	LogStart map[tiers.PartitionID]tiers.Offset
	// Durable is the offset below which a log's records were synced, and so may have been acknowledged.
	Durable map[tiers.PartitionID]tiers.Offset
	// Journaled means that durable records may be missing from their segments until the directory is opened.
	Journaled bool
}

// ReadCheckpoints reads the checkpoints of a data directory without opening it. The directory may be missing, and a
// corrupt file counts as empty.
func ReadCheckpoints(f fsys.FS, dataDir string) (c Checkpoints, _ error) {
	entries, err := f.ReadDir(dataDir)
	if err != nil && !isNotExist(err) {
		return c, err
	}
	for _, e := range entries {
		c.Journaled = c.Journaled || strings.HasSuffix(e.Name(), journalSuffix)
	}
	d := &Disk{fs: f, dir: dataDir, out: hclog.NewNullLogger()}
	if c.LogStart, err = d.readCheckpoint(logStartFile); err == nil {
		c.Durable, err = d.readCheckpoint(recoveryPointFile)
	}
	return c, err
}
