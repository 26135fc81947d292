package erase

// The counts of a part, and the receipt of a request.

import (
	"cmp"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/selection"
)

// addRemoved counts the records that one attempt has removed from a partition.
func (r *part) addRemoved(index int32, t selection.Tally) {
	st := &r.Status
	p := &st.Partitions[index]
	p.Records, st.Records = p.Records+t.Matched, st.Records+t.Matched
	p.OtherRecords, st.OtherRecords = p.OtherRecords+t.Others, st.OtherRecords+t.Others
}

// setUndecodable replaces the undecodable records of a partition, which every attempt counts anew.
func (r *part) setUndecodable(index int32, t selection.Tally) {
	st := &r.Status
	at, found := slices.BinarySearchFunc(st.Undecodable, index, func(u client.EraseUndecodable, index int32) int {
		return cmp.Compare(u.Partition, index)
	})
	if found {
		st.Undecodable = slices.Delete(st.Undecodable, at, at+1)
	}
	if t.Undecodable == 0 {
		return
	}
	u := client.EraseUndecodable{Partition: index, Records: t.Undecodable, Cause: t.Cause}
	for _, offsets := range t.Offsets {
		u.Offsets = append(u.Offsets, client.OffsetRange{Start: int64(offsets.Start), End: int64(offsets.End)})
	}
	st.Undecodable = slices.Insert(st.Undecodable, at, u)
}

// conclude gives a part its last state.
func (r *part) conclude(now time.Time, acceptUndecodable bool) {
	st, end := &r.Status, outcomeOf(r.Status, acceptUndecodable)
	st.State, st.Blocked, st.Remaining = end.state, end.reasons, append(st.Remaining, end.remaining...)
	st.EndedAt, st.Waiting, r.Bounds = now.UTC(), nil, nil
}

// receipt sums up the parts.
func (g *request) receipt() client.EraseReceipt {
	first := g.parts[0].Status
	out := client.EraseReceipt{
		ID: g.ID, State: g.state(), RequestedBy: g.RequestedBy, RequestedAt: g.RequestedAt, EndedAt: g.EndedAt,
		Keys: first.Keys, Prefix: first.Prefix, AcceptUndecodable: g.AcceptUndecodable, UnmatchedKeys: g.UnmatchedKeys,
		Waiting: []string{}, Blocked: []string{}, Remaining: []string{}, Searched: true,
	}
	for _, r := range g.parts {
		st := shown(r)
		out.Topics, out.Interrupted = append(out.Topics, st), out.Interrupted || st.Interrupted
		out.Records, out.OtherRecords = out.Records+st.Records, out.OtherRecords+st.OtherRecords
		out.Undecodable += undecodable(st)
		out.Searched = out.Searched && st.Searched
		out.Remaining = appendNew(out.Remaining, "", st.Remaining)
		if !r.cleaned() {
			out.Waiting = appendNew(out.Waiting, "topic "+st.Topic+": ", st.Waiting)
		}
		if !r.ended() || g.ended() { // why a part has failed is no obstacle for the others
			out.Blocked = appendNew(out.Blocked, "topic "+st.Topic+": ", st.Blocked)
		}
	}
	if out.State == client.EraseFinishing {
		out.Waiting = []string{finishing}
		if g.Failure != "" && time.Since(g.FailingFrom) > patience {
			out.Blocked = []string{g.Failure}
		} else if g.Failure != "" {
			out.Waiting[0] += "; the previous attempt failed: " + g.Failure
		}
	}
	return out
}

func appendNew(to []string, label string, texts []string) []string {
	for _, text := range texts {
		if !slices.Contains(to, label+text) {
			to = append(to, label+text)
		}
	}
	return to
}

// state returns the state of the part that is furthest behind, or else the common result of all parts.
func (g *request) state() string {
	some := func(state string) bool {
		return slices.ContainsFunc(g.parts, func(r *part) bool { return r.Status.State == state })
	}
	for _, state := range []string{client.EraseDryRun, client.EraseRewriting, client.EraseCleaning} {
		if some(state) {
			return state
		}
	}
	switch {
	case !g.ended():
		return client.EraseFinishing
	case some(client.EraseIncomplete), some(client.EraseComplete) && some(client.EraseAbandoned):
		return client.EraseIncomplete
	}
	return g.parts[0].Status.State
}
