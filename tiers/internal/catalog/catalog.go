package catalog

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
)

// Fence is the fencing token that an owner sends with every control database change. It is checked in
// the change's transaction. A mismatch fails with StaleFence and changes nothing.
type Fence struct {
	Partition tiers.PartitionID
	Gen       tiers.HistoryGen
	Epoch     tiers.LeaderEpoch
	NodeEpoch int64 // filled in by the implementation
}

// RowStore has the methods of partition.Registry that the catalog calls.
type RowStore interface {
	Segments(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) ([]tiers.RemoteSegment, error)
	DeleteStarted(ctx context.Context, f Fence, id tiers.SegmentID) error
	DeleteFinished(ctx context.Context, f Fence, id tiers.SegmentID) error
}

// Options holds the identity and the dependencies of a Catalog.
type Options struct {
	Fence    Fence
	Place    string // names the partition in errors
	Leads    bool
	Rows     RowStore
	Rewrites interface { // nil if the control database does not support rewrites
		AbortRewrites(ctx context.Context, f Fence) error
	}
	Now    func() time.Time
	Jitter func(time.Duration) time.Duration
	Log    hclog.Logger
}

// Writer is an activity that changes rows. Each has at most one write in progress.
type Writer uint8

// The writers.
const (
	Uploader Writer = 1 << iota
	Cleaner
	remover
)

// Catalog is the remote segment metadata of one partition in one leader epoch.
type Catalog struct {
	o Options

	index   *remoteindex.Index
	invalid error  // why index omits some rows, or nil
	version string // of the rows that index equals; "" if unknown
	cover   cover

	writing   Writer // the writers between Begin and End
	stale     bool   // rows may have changed since the last reload began
	loading   bool
	overtaken bool // a write began during the reload in flight
	abort     bool // the next reload first aborts unfinished rewrites
	loadRetry jobs.Backoff

	deletions
}

// New returns a Catalog without an index. The caller must call LoadNow first.
func New(o Options) *Catalog {
	return &Catalog{o: o, byID: map[tiers.SegmentID]*Obsolete{}}
}

// Index returns the current index. The result is immutable.
func (c *Catalog) Index() *remoteindex.Index { return c.index }

// cover caches the result of Coverage and the inputs that it was computed from.
type cover struct {
	index      *remoteindex.Index
	lineage    tiers.Lineage
	start, end tiers.Offset
}

// Coverage returns the end of the contiguous uploaded range of a log that begins at start.
func (c *Catalog) Coverage(l tiers.Lineage, start tiers.Offset) tiers.Offset {
	if old := c.cover; old.index != c.index || old.start != start || !slices.Equal(old.lineage, l) {
		c.cover = cover{c.index, l, start, c.index.Coverage(remoteindex.Truth{Lineage: l, Start: start, Bound: math.MaxInt64})}
	}
	return c.cover.end
}

// Invalid returns why the index omits some rows, or nil if it omits none.
func (c *Catalog) Invalid() error { return c.invalid }

// Settled reports whether no reload is due or running.
func (c *Catalog) Settled() bool { return !c.stale && !c.loading }

// Complete reports whether the index has every segment that the bucket holds.
func (c *Catalog) Complete() bool { return c.Settled() && c.invalid == nil }

// Invalidate schedules a reload, because the rows may differ from the index.
func (c *Catalog) Invalidate() { c.stale = true }

// Begin announces that w is about to write rows. Reloads wait until End or Unknown.
func (c *Catalog) Begin(w Writer) {
	c.writing |= w
	c.overtaken = c.loading
}

// End ends the write of w, if there is one. The caller has passed its effects to the catalog.
func (c *Catalog) End(w Writer) { c.writing &^= w }

// Unknown ends the write of w, if there is one, without knowing whether it took effect. Once the
// catalog has settled again, the index shows the outcome.
func (c *Catalog) Unknown(w Writer) {
	if c.Writing(w) {
		c.End(w)
		c.Invalidate()
	}
}

// Writing reports whether w has a write in progress.
func (c *Catalog) Writing(w Writer) bool { return c.writing&w != 0 }

// Add records that seg has become CopyFinished and, in the same transaction, that the segments it
// replaces have become DeleteStarted. After an error the index is unchanged and stale.
func (c *Catalog) Add(seg tiers.RemoteSegment, replaces ...tiers.SegmentID) (err error) {
	before, x := c.index, c.index
	for _, seg.State = range []tiers.SegmentState{tiers.CopyStarted, tiers.CopyFinished} {
		if x, err = x.Apply(seg); err != nil {
			c.o.Log.Error("failed to add an uploaded segment to the in-memory index of remote segments; reloading the index from the control database", "segment_id", seg.ID, "err", err)
			c.Invalidate()
			return err
		}
	}
	c.setIndex(x, "")
	c.move(replaces, tiers.DeleteStarted)
	for _, id := range replaces {
		if row, ok := c.index.Get(id); ok {
			c.adoptMarked(row, ReasonCompacted, before)
		}
	}
	return nil
}

// Finish records that an earlier owner's upload has become CopyFinished, and cancels its deletion. The partition must
// still be opening, so that no step of that deletion has begun.
func (c *Catalog) Finish(seg tiers.RemoteSegment) error {
	seg.State = tiers.CopyFinished
	x, err := c.index.Apply(seg)
	if err == nil {
		c.setIndex(x, "")
		c.drop(func(d *Obsolete) bool { return d.Row.ID == seg.ID })
	}
	return err
}

// move changes the state of rows in the index. The rows are authoritative, so a transition that the
// index cannot make causes a reload.
func (c *Catalog) move(ids []tiers.SegmentID, to tiers.SegmentState) {
	if len(ids) == 0 {
		return
	}
	x, all := c.index.MoveAll(ids, to)
	if c.setIndex(x, ""); !all {
		c.Invalidate()
	}
}

func (c *Catalog) setIndex(x *remoteindex.Index, version string) { c.index, c.version = x, version }

// RetryNow cancels the backoff of failed reloads and deletions.
func (c *Catalog) RetryNow() {
	c.loadRetry.At = time.Time{}
	c.retry, c.alone, c.dirty = jobs.Backoff{}, jobs.Backoff{}, true
	for _, d := range c.list {
		if d.Failures > 0 {
			d.at = time.Time{}
		}
	}
}

// Read returns an index of the current rows, for a worker that cannot rely on a follower's catalog.
func Read(ctx context.Context, r RowStore, id tiers.PartitionID, gen tiers.HistoryGen) (*remoteindex.Index, error) {
	rows, err := r.Segments(ctx, id, gen)
	if err != nil {
		return nil, err
	}
	return remoteindex.New(id, gen, rows)
}
