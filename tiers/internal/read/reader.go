// Package read serves fetches, polls and offset lookups from all tiers of a partition.
//
// Reads bypass the partition's loop. A reader pins the files of the latest View, reads, and
// validates the result against the newest View before responding (R17).
package read

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/metrics"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/opentxn"
	"github.com/strandline-io/strandline/tiers/remote"
)

// A scan of records reads this much at a time, and waits this long for each read.
const (
	scanBytes   = 4 << 20
	scanTimeout = time.Minute
)

// Partition is what a Reader needs of a partition.
type Partition struct {
	Latest view.Source
	// Admit returns an error unless this node leads the partition in the client's leader epoch.
	Admit func(op string, v *view.View, current tiers.LeaderEpoch) error
	// SyncEnd waits until the View includes every batch that any node has acknowledged.
	SyncEnd func(ctx context.Context, op string) error
	// Suspended returns an error while the node has no lease, even if Admit lets it serve.
	Suspended func() error

	Place     string // names the partition in errors
	Seal      seal.State
	Validated tiers.Offset  // batch headers from here on are known to be correct
	Cache     *remote.Cache // nil if the node has no bucket
	Disk      *local.Disk
	Damage    *repair.Log
	Metrics   *metrics.Set
	Log       hclog.Logger
	Now       func() time.Time

	Replicated bool // another replica's disk may fill a gap in the WAL
}

// Reader reads one partition in one leader epoch. It is safe for concurrent use.
type Reader struct {
	Partition
	audit      headerAudit
	replays    replays
	scans      opentxn.Scans
	gapLogged  atomic.Int64                   // when a missing offset was last logged, in Unix nanoseconds
	remoteOnly atomic.Pointer[remoteOnlySize] // cache of TotalBytes
	rewritten  atomic.Pointer[rewriteSummary] // cache of rewrites
}

// New returns a Reader for p.
func New(p Partition) *Reader { return &Reader{Partition: p, audit: newHeaderAudit(p.Validated)} }

// FromBucketBelow returns a Reader that does not use the local log below an offset. The bucket must cover that range.
func (rd *Reader) FromBucketBelow(end tiers.Offset) *Reader {
	if end == 0 {
		return rd
	}
	var mu sync.Mutex
	var original, changed *view.View // a read detects a new View by its address
	p := rd.Partition
	p.Latest = func() *view.View {
		mu.Lock()
		defer mu.Unlock()
		if v := rd.Latest(); v != original {
			original, changed = v, new(*v)
			changed.OutdatedEnd = max(v.OutdatedEnd, end)
		}
		return changed
	}
	return New(p)
}

// Prefetch starts to load the records at an offset if only the bucket has them. It does not block.
func (rd *Reader) Prefetch(from tiers.Offset) {
	v := rd.Latest()
	if rd.Cache == nil || rd.Admit("read", v, tiers.NoEpoch) != nil || from >= v.LocalReadStart() {
		return
	}
	if p, where := v.Index.Find(from, v.Readable()); where == remoteindex.Covered && !rd.replays.continues(p) {
		rd.Cache.Prefetch(p.Segment, func(meta *remote.SegmentMeta) int64 {
			_, likely := Segment{seg: p.Segment, meta: meta}.positions(from)
			return likely
		})
	}
}

// remoteOnlySize is the size of the remote segments that serve the offsets [from,end).
type remoteOnlySize struct {
	index     *remoteindex.Index
	from, end tiers.Offset
	bytes     int64
}

// TotalBytes returns the size of the local segments plus the segments that are only in the
// bucket, or -1 while the partition is offline. It does not wait for the partition loop.
func (rd *Reader) TotalBytes() int64 {
	v, drop := rd.Latest.Pin()
	defer drop()
	if v.Files == nil {
		return -1
	}
	size := rd.remoteOnly.Load()
	if size == nil || size.index != v.Index || size.from != v.LogStart || size.end != v.LocalLogStart {
		size = &remoteOnlySize{index: v.Index, from: v.LogStart, end: v.LocalLogStart}
		for p := range v.Index.Pieces(size.from, size.end, v.Readable()) {
			size.bytes += p.Segment.Size
		}
		rd.remoteOnly.Store(size)
	}
	return size.bytes + v.Files.Bytes()
}

// EpochEnd implements OffsetForLeaderEpoch.
func (rd *Reader) EpochEnd(current, q tiers.LeaderEpoch) (EpochEnd, error) {
	if err := rd.SyncEnd(context.Background(), "find the end offset of a leader epoch"); err != nil {
		return EpochEnd{}, err
	}
	v := rd.Latest()
	if err := rd.Admit("find the end offset of a leader epoch", v, current); err != nil {
		return EpochEnd{}, err
	}
	e, end, ok := v.Lineage.EndFor(rd.RecordEpoch(q), v.LogEnd)
	if !ok {
		return EpochEnd{tiers.NoEpoch, tiers.NoOffset}, nil
	}
	return EpochEnd{e, end}, nil
}

// RecordEpoch maps a leader epoch to the epoch that its records carry. All leaders of a sealed
// partition write in the object-first epoch.
func (rd *Reader) RecordEpoch(e tiers.LeaderEpoch) tiers.LeaderEpoch {
	if rd.Seal.Sealed() && e <= rd.Latest().Epoch {
		return min(e, rd.Seal.Epoch)
	}
	return e
}
