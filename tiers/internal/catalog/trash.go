package catalog

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// Keeper keeps removed records in the bucket, so that their removal can be undone.
type Keeper interface {
	// KeepExpired is called before retention, or a retention policy, raises the log start to the end of s.
	// An error postpones that.
	KeepExpired(ctx context.Context, s Span, byPolicy bool) error
	// Unkept returns the segments whose objects may be deleted with their rows. The Keeper deletes the others later.
	Unkept(ctx context.Context, segments []tiers.RemoteSegment) ([]tiers.RemoteSegment, error)
	// Keeps reports whether it has records of a history. Compaction then removes no tombstone.
	Keeps(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) (bool, error)
	// Admit returns an error while a history that is about to be removed must acknowledge no record. It must not block.
	Admit(id tiers.PartitionID, gen tiers.HistoryGen) error
}

// Span is a range of a log, with the remote segments that hold its uploaded records.
type Span struct {
	ID    tiers.PartitionID
	Gen   tiers.HistoryGen
	Index *remoteindex.Index
	Truth remoteindex.Truth

	Uploading bool // the partition is still trying to upload the last records
}

// Trash summarizes the segments that a policy expired and that are still in the bucket.
type Trash struct {
	Segments int
	Bytes    int64     // size of the records
	Next     time.Time // next deletion; zero under a legal hold
}

// GraceTotals summarizes the segments in their grace period.
func (c *Catalog) GraceTotals(now time.Time, graceEnd func(*Obsolete) time.Time, held bool) (t Trash) {
	for _, d := range c.list {
		until := graceEnd(d)
		if !until.After(now) {
			continue
		}
		t.Segments++
		t.Bytes += d.Row.Size
		if !held && (t.Next.IsZero() || until.Before(t.Next)) {
			t.Next = until
		}
	}
	return t
}

// EndGrace ends the grace period of all segments.
func (c *Catalog) EndGrace() {
	for _, d := range c.list {
		d.Expired, c.dirty = time.Time{}, true
	}
}
