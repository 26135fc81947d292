package plan

import (
	"github.com/strandline-io/strandline/tiers"
)

// FetchFacts is the partition state that Fetch needs.
type FetchFacts struct {
	tiers.Watermarks
	Lineage     tiers.Lineage
	LeaderEpoch tiers.LeaderEpoch
}

// FetchAsk is a consumer's or follower's request.
type FetchAsk struct {
	Offset      tiers.Offset
	LeaderEpoch tiers.LeaderEpoch // the client's current leader epoch, or NoEpoch
	LastEpoch   tiers.LeaderEpoch // epoch of the client's record before Offset, or NoEpoch (T1)
	Committed   bool              // read_committed
	Replica     bool
}

// Source identifies the tier to read from.
type Source uint8

// The ways to serve a fetch.
const (
	Wait      Source = iota // no records yet: wait or return an empty response
	Local                   // read from disk
	Remote                  // look up in the bucket
	Diverging               // return Epoch and End without records (T2)
	Moved                   // the follower must restart at LocalLogStart (OFFSET_MOVED_TO_TIERED_STORAGE)
)

// FetchPlan specifies how to serve a fetch.
type FetchPlan struct {
	Source Source
	From   tiers.Offset
	End    tiers.Offset      // exclusive end of the readable log, or of the diverging epoch
	Epoch  tiers.LeaderEpoch // the diverging epoch
}

// Fetch plans a fetch from one partition. It checks, in the order of T2: leader epoch, divergence,
// range and tier. A request without an epoch skips the divergence check. A fetch between the
// readable end and LogEnd waits.
func Fetch(f FetchFacts, a FetchAsk) (FetchPlan, error) {
	if err := fence(f.LeaderEpoch, a.LeaderEpoch); err != nil {
		return FetchPlan{}, err
	}
	diverging, at, err := diverges(f, a)
	if err != nil {
		return FetchPlan{}, err
	}
	if a.Offset < f.LogStart || a.Offset > f.LogEnd && !diverging {
		return FetchPlan{}, outOfRange(f, a.Offset)
	}
	if diverging {
		return at, nil
	}
	p := FetchPlan{From: a.Offset, End: readEnd(f, a)}
	switch {
	case p.From < f.LocalLogStart && a.Replica:
		p.Source = Moved
	case p.From >= p.End:
		p.Source = Wait
	case p.From < f.LocalLogStart:
		p.Source = Remote
	default:
		p.Source = Local
	}
	return p, nil
}

// fence compares the client's leader epoch with the partition's (KIP-320).
func fence(ours, theirs tiers.LeaderEpoch) error {
	switch {
	case theirs == tiers.NoEpoch || theirs == ours:
		return nil
	case theirs < ours:
		return tiers.E(tiers.FencedLeaderEpoch, "check leader epoch", "", "the request has leader epoch %d, but the current leader epoch is %d: refresh the metadata", theirs, ours)
	}
	return tiers.E(tiers.UnknownLeaderEpoch, "check leader epoch", "", "the request has leader epoch %d, but this node only knows leader epoch %d so far: retry", theirs, ours)
}

func diverges(f FetchFacts, a FetchAsk) (bool, FetchPlan, error) {
	if a.LastEpoch == tiers.NoEpoch {
		return false, FetchPlan{}, nil
	}
	e, end, ok := f.Lineage.EndFor(a.LastEpoch, f.LogEnd)
	if !ok {
		return false, FetchPlan{}, tiers.E(tiers.OffsetOutOfRange, "check divergence", "", "the last fetched leader epoch %d is newer than all of this log's leader epochs %s", a.LastEpoch, f.Lineage)
	}
	if e == a.LastEpoch && end >= a.Offset {
		return false, FetchPlan{}, nil
	}
	return true, FetchPlan{Source: Diverging, From: a.Offset, End: end, Epoch: e}, nil
}

func outOfRange(f FetchFacts, o tiers.Offset) error {
	return tiers.E(tiers.OffsetOutOfRange, "fetch", "", "offset %d is outside the log, which has start offset %d and end offset %d", o, f.LogStart, f.LogEnd)
}

// readEnd returns the end of the offsets that are visible to the reader.
func readEnd(f FetchFacts, a FetchAsk) tiers.Offset {
	switch {
	case a.Replica:
		return f.LogEnd
	case a.Committed:
		return f.LastStable
	}
	return f.HighWatermark
}
