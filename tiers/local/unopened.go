package local

import (
	"path"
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

// Outline describes a log that is not open. It travels between nodes as JSON.
type Outline struct {
	Offsets   Range
	Committed tiers.Offset // the checkpointed high watermark, or the end of Offsets without it or a lineage
	Lineage   tiers.Lineage
}

// Outline reads a history of a closed log in dir. It has no offsets if there is no segment.
func (d *Disk) Outline(id tiers.PartitionID, dir string, gen tiers.HistoryGen) (o Outline, _ error) {
	dir = genDir(dir, gen)
	bases, err := basesFrom(d.fs, dir, tiers.NoOffset)
	if isNotExist(err) || err == nil && len(bases) == 0 {
		return o, nil
	}
	if err != nil {
		return o, err
	}
	last := bases[len(bases)-1]
	end, err := endOfFile(d.fs, path.Join(dir, fileName(last, logSuffix)), last)
	if err != nil {
		return o, err
	}
	epochs, err := fsys.ReadFile(d.fs, path.Join(dir, epochFile))
	if err != nil && !isNotExist(err) {
		return o, err
	}
	o.Lineage, _ = decodeEpochs(epochs) // the valid prefix of a corrupt file confirms fewer records
	o.Offsets, o.Committed = Range{bases[0], end}, end
	d.mu.Lock()
	defer d.mu.Unlock()
	if e := d.parts[id]; e != nil && e.high != tiers.NoOffset && len(o.Lineage) > 0 {
		o.Committed = e.high
		o.Offsets = Range{max(bases[0], e.start), max(end, e.high)} // a journal may have the last records
	}
	return o, nil
}
