package read

import (
	"context"
	"errors"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/metrics"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// ErrAskLeader means that only the leader can serve a read.
var ErrAskLeader = errors.New("only the leader can serve this read")

// Nearby reads the records of a Location on a node that does not lead the partition.
type Nearby struct {
	Epoch   tiers.LeaderEpoch // the leader epoch that this node knows
	Place   string
	Replica *Reader       // nil if this node has no open replica
	WAL     *wal.Log      // nil unless the partition is sealed
	Cache   *remote.Cache // nil if the node has no bucket
	Metrics *metrics.Set
}

// Cached reports whether the record at offset o can be read without a request to the bucket.
func (n *Nearby) Cached(l *Location, o tiers.Offset) bool {
	return n.Replica != nil && replicaEnd(n.Replica.Latest(), l, o) > o || n.usesWAL(l) && n.WAL.Cached(o)
}

// usesWAL requires the same leader epoch, because a purge starts a new one and reuses the offsets.
func (n *Nearby) usesWAL(l *Location) bool { return l.InWAL && n.WAL != nil && n.Epoch == l.Epoch }

// replicaEnd returns how far from offset o a replica's log has the records of l. Equal leader epochs
// at an offset imply equal records (B4).
func replicaEnd(v *view.View, l *Location, o tiers.Offset) tiers.Offset {
	if !l.InReplica || v.Files == nil || v.Epoch != l.Epoch || o < v.LocalReadStart() {
		return o
	}
	return remoteindex.Agree(v.LocalLineage, l.Lineage, o, min(l.End, v.LocalLogEnd))
}

// Read returns whole batches from an offset that l covers, and the aborted transactions among them.
// With r.LocalOnly it does not use the bucket. After any error but TimedOut, the leader may still be
// able to serve the read.
func (n *Nearby) Read(ctx context.Context, l *Location, r Request) ([]byte, []local.AbortedTxn, error) {
	res, err := n.read(ctx, l, r)
	if err != nil {
		return nil, nil, err
	}
	if !batch.HasRecordFrom(res.Records, r.From) && (len(res.Records) > 0 || r.MinOne) {
		return nil, nil, ErrAskLeader // it skips what compaction has removed
	}
	n.Metrics.Read(res.Remote, len(res.Records))
	end := NextAfter(res.Records, r.From)
	outside := func(t local.AbortedTxn) bool { return t.Last < r.From || t.First >= end || end == r.From }
	return res.Records, slices.DeleteFunc(slices.Clone(l.Aborted), outside), nil
}

func (n *Nearby) read(ctx context.Context, l *Location, r Request) (res Result, err error) {
	if res, ok := n.readReplica(l, r); ok {
		return res, nil
	}
	rd := &Reader{Place: n.Place, Cache: n.Cache}
	switch cached := n.usesWAL(l) && n.WAL.Cached(r.From); {
	case !cached && r.LocalOnly:
	case cached || n.usesWAL(l) && l.Segment == nil:
		if !cached {
			if err := n.WAL.CatchUp(ctx, l.End); err != nil {
				return res, err
			}
		}
		return rd.readWAL(ctx, &view.View{WAL: n.WAL}, r, r.From, l.End)
	case l.Segment != nil:
		s, err := rd.OpenSegment(ctx, *l.Segment)
		if err != nil {
			return res, err
		}
		records, found, err := s.read(ctx, remoteindex.Piece{Segment: *l.Segment, From: r.From, End: l.End}, l.End, r)
		if found || err != nil {
			return Result{Records: records, Remote: true}, err
		}
	}
	return res, ErrAskLeader
}

func (n *Nearby) readReplica(l *Location, r Request) (res Result, ok bool) {
	if n.Replica == nil {
		return res, false
	}
	v, drop := n.Replica.Latest.Pin()
	defer drop()
	end := replicaEnd(v, l, r.From)
	if end <= r.From {
		return res, false
	}
	r.Isolation = ReadUncommitted // the leader has listed the aborted transactions
	res, err := n.Replica.ReadLocal(v, r, r.From, end)
	return res, err == nil && n.Replica.Latest().Tokens == v.Tokens
}
