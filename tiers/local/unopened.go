package local

import (
	"math"
	"path"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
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
	// Batches has the headers of the last batch with a producer's records, and of the last committed one if that is
	// another. After a rollback that nobody has noticed, two logs can have the same lineage and different records.
	Batches [][]byte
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
	epochs, err := fsys.ReadFile(d.fs, path.Join(dir, epochFile))
	if err != nil && !isNotExist(err) {
		return o, err
	}
	o.Lineage, _ = decodeEpochs(epochs) // the valid prefix of a corrupt file confirms fewer records
	start, high := d.checkpointed(id)
	known := high != tiers.NoOffset && len(o.Lineage) > 0
	if !known {
		start, high = 0, math.MaxInt64
	}
	end, err := o.readLastBatches(d.fs, dir, bases, high)
	o.Offsets, o.Committed = Range{max(bases[0], start), end}, end
	if known {
		o.Offsets.To, o.Committed = max(end, high), high // a journal may have the last records
	}
	return o, err
}

// checkpointed returns the start and the high watermark of a closed log. The latter is NoOffset if it is unknown.
func (d *Disk) checkpointed(id tiers.PartitionID) (start, high tiers.Offset) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if e := d.parts[id]; e != nil {
		return e.start, e.high
	}
	return 0, tiers.NoOffset
}

// readLastBatches sets Batches from the segment files with some base offsets, and returns the end of the last file.
func (o *Outline) readLastBatches(
	f fsys.FS, dir string, bases []tiers.Offset, high tiers.Offset,
) (tiers.Offset, error) {
	var end tiers.Offset
	for _, base := range slices.Backward(bases) {
		var committed, uncommitted []byte
		next, err := eachHeader(f, path.Join(dir, fileName(base, logSuffix)), base, func(h batch.Header, raw []byte) {
			switch {
			case h.Count == 0 || h.Control():
			case h.Next() <= high:
				committed = append(committed[:0], raw...)
			default:
				uncommitted = append(uncommitted[:0], raw...)
			}
		})
		if err != nil {
			return 0, err
		}
		end = max(end, next)
		if uncommitted != nil && len(o.Batches) == 0 {
			o.Batches = append(o.Batches, uncommitted)
		}
		if committed != nil {
			o.Batches = append(o.Batches, committed)
			break
		}
	}
	return end, nil
}
