package catalog

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
)

// versioned is implemented by a RowStore that can tell whether a partition's rows have changed. A
// version is opaque, and "" means that it is unknown.
type versioned interface {
	SegmentsVersion(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) (string, error)
}

// Load is a reload for a worker to run.
type Load struct {
	o       *Options
	abort   bool
	version string
}

// Loaded is the result of a Load.
type Loaded struct {
	Err error

	index   *remoteindex.Index // nil if the rows are unchanged
	invalid error
	version string
	rows    []tiers.RemoteSegment // including those that index omits
}

// LoadNow reads the rows on the caller's goroutine, while the partition opens.
func (c *Catalog) LoadNow(ctx context.Context) error {
	r := Load{o: &c.o, version: c.version}.Run(ctx)
	c.FinishLoad(r, true)
	return r.Err
}

// StartLoad returns a Load if one is due. The caller must pass its result to FinishLoad.
func (c *Catalog) StartLoad(now time.Time) (_ Load, due bool) {
	if !c.stale || c.loading || c.writing != 0 || !c.loadRetry.Due(now) {
		return Load{}, false
	}
	c.stale, c.loading = false, true
	return Load{&c.o, c.abort, c.version}, true
}

// LoadRetryAt returns when a failed reload is retried, or zero.
func (c *Catalog) LoadRetryAt() time.Time { return c.loadRetry.At }

// Run reads the rows and builds their index.
func (l Load) Run(ctx context.Context) (r Loaded) {
	f := l.o.Fence
	if l.abort {
		if r.Err = l.o.Rewrites.AbortRewrites(ctx, f); r.Err != nil {
			return r
		}
	}
	// The version is read first. A change between the two reads then causes another reload.
	if v, ok := l.o.Rows.(versioned); ok && !l.o.Leads {
		if r.version, r.Err = v.SegmentsVersion(ctx, f.Partition, f.Gen); r.Err != nil || r.version != "" && r.version == l.version {
			return r
		}
	}
	if r.rows, r.Err = l.o.Rows.Segments(ctx, f.Partition, f.Gen); r.Err == nil {
		r.index, r.invalid = remoteindex.New(f.Partition, f.Gen, r.rows)
	}
	return r
}

// FinishLoad applies the result of a Load. If current is false, the local log has changed since
// StartLoad, and the rows are read again.
func (c *Catalog) FinishLoad(r Loaded, current bool) {
	current = current && !c.overtaken
	c.loading, c.overtaken = false, false
	switch {
	case r.Err != nil:
		c.stale, c.loadRetry = true, c.loadRetry.Next(c.o.Now(), c.o.Jitter)
		c.o.Log.Debug("failed to load remote segment metadata", "err", r.Err)
	case !current:
		c.stale = true
	default:
		c.loadRetry, c.abort, c.dirty = jobs.Backoff{}, false, true
		if r.index != nil {
			c.replace(r)
		}
	}
}

func (c *Catalog) replace(r Loaded) {
	before := c.index
	c.setIndex(r.index, r.version)
	if c.invalid = nil; r.invalid != nil {
		c.o.Log.Error("ignoring invalid remote segment metadata", "err", r.invalid)
		c.invalid = tiers.E(tiers.StorageFailed, "load remote segments", c.o.Place, "remote segment metadata is invalid: %w", r.invalid)
	}
	if !c.o.Leads {
		return // only the leader deletes segments
	}
	for _, row := range r.rows {
		switch {
		case row.State == tiers.DeleteStarted:
			c.adoptMarked(row, c.ReasonOf(row.End), before)
		case row.State == tiers.CopyStarted && row.Generation == 0:
			c.put(row, ReasonLeftover)
		case row.State == tiers.CopyStarted && c.o.Rewrites != nil:
			c.abort, c.stale = true, true
		}
	}
	c.reconcileDeletions(r.rows)
}
