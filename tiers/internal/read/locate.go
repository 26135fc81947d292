package read

import (
	"context"
	"encoding/binary"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// Location is the leader's answer to a fetch, without the records. It lets another node read them
// from its own replica or from the bucket, so that they do not cross the network between the two.
//
// The leader makes every decision, because the other node's knowledge lags: a follower reloads the
// remote segments only every few minutes, and keeps outdated local segments until then.
type Location struct {
	tiers.Watermarks
	History   tiers.HistoryID
	Epoch     tiers.LeaderEpoch
	Diverging *EpochEnd
	// Rewrites changes whenever a rewritten segment is committed. Records that were read under an
	// earlier value may be outdated.
	Rewrites uint64

	// The remaining fields describe the visible offsets [From, End). The range may end before the
	// visible end of the log, and it may be empty.
	From, End tiers.Offset
	Lineage   tiers.Lineage
	Aborted   []local.AbortedTxn   // only for ReadCommitted
	InReplica bool                 // a replica whose log has Lineage holds the current records
	InWAL     bool                 // the WAL holds the current records
	Segment   *tiers.RemoteSegment // holds the current records, if not nil
}

// Covers reports whether l describes offset o.
func (l *Location) Covers(o tiers.Offset) bool { return l.From <= o && o < l.End }

// Locate is Read without the records. If r.LocalOnly is set and the aborted transactions are listed
// only in the bucket, the range is empty. The watermarks are set even after an error.
func (rd *Reader) Locate(ctx context.Context, r Request) (Location, error) {
	var err error
	if r.From > rd.Latest().LogEnd {
		err = rd.SyncEnd(ctx, "read")
	}
	v, drop := rd.Latest.Pin()
	defer drop()
	l := Location{Watermarks: v.Watermarks, History: v.Tokens.History, Epoch: v.Epoch, From: r.From, End: r.From}
	if err != nil {
		return l, err
	}
	p, err := rd.planRead(v, r)
	if err != nil {
		return l, err
	}
	rewritten := rd.rewrites(v)
	l.Rewrites = rewritten.stamp
	needsBucket := r.Isolation == ReadCommitted && p.Source == plan.Remote
	switch {
	case p.Source == plan.Diverging:
		l.Diverging = &EpochEnd{p.Epoch, p.End}
		return l, nil
	case p.Source == plan.Wait, needsBucket && r.LocalOnly:
		return l, nil
	}
	end, uploaded := p.End, r.From < max(v.RemoteEnd, rewritten.end, v.LocalReadStart())
	if uploaded {
		piece, where := v.Index.Find(r.From, v.Readable())
		if where == remoteindex.Covered {
			l.Segment, end = &piece.Segment, min(end, piece.End)
		} else if p.Source == plan.Remote {
			_, err := rd.notCovered(v, r, r.From)
			return l, err
		}
	}
	if r.Isolation == ReadCommitted {
		if l.Aborted, err = rd.Aborted(ctx, v, r.From, end); err != nil {
			return l, err
		}
	}
	l.End, l.Lineage = end, v.Lineage.Slice(r.From, end)
	l.InReplica = !uploaded || !rewritten.possible(v, r.From)
	if l.Segment != nil && view.IsGap(*l.Segment) { // a follower may have the lost records, and an older index
		l.InReplica = false
	}
	l.InWAL = v.WAL != nil && r.From >= max(v.WALStart, rewritten.end)
	return l, nil
}

// rewriteSummary describes the rewritten segments of one index.
type rewriteSummary struct {
	index *remoteindex.Index
	end   tiers.Offset // of the last one; 0 if there is none
	stamp uint64       // a digest of their IDs
}

// possible reports whether the uploaded records of v from an offset on can differ from a replica's:
// the topic is compacted or has a record policy, or one of these segments was already rewritten.
func (s *rewriteSummary) possible(v *view.View, from tiers.Offset) bool {
	return v.Compacted || from < s.end
}

func (rd *Reader) rewrites(v *view.View) *rewriteSummary {
	s := rd.rewritten.Load()
	if s != nil && s.index == v.Index {
		return s
	}
	s = &rewriteSummary{index: v.Index}
	for row := range v.Index.All() {
		if row.Generation > 0 && row.State == tiers.CopyFinished {
			s.end = max(s.end, row.End)
			s.stamp ^= binary.BigEndian.Uint64(row.ID[:8]) + binary.BigEndian.Uint64(row.ID[8:])
		}
	}
	rd.rewritten.Store(s)
	return s
}
