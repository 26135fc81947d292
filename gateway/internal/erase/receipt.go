package erase

// The counts of a request, and the receipt of a group.

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers/selection"
)

// addRemoved counts the records that one attempt has removed from a partition.
func (r *request) addRemoved(index int32, t selection.Tally) {
	st := &r.Status
	p := &st.Partitions[index]
	p.Records, st.Records = p.Records+t.Matched, st.Records+t.Matched
	p.OtherRecords, st.OtherRecords = p.OtherRecords+t.Others, st.OtherRecords+t.Others
}

// setUndecodable replaces the undecodable records of a partition, which every attempt counts anew.
func (r *request) setUndecodable(index int32, t selection.Tally) {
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

func (r *request) undecodable() (records int64) {
	for _, u := range r.Status.Undecodable {
		records += u.Records
	}
	return records
}

// conclude gives a request that has finished its last state.
func (r *request) conclude(now time.Time, acceptUndecodable bool) {
	st := &r.Status
	st.State, st.EndedAt, st.Waiting, st.Blocked, r.Bounds = client.EraseComplete, now.UTC(), nil, nil, nil
	n := r.undecodable()
	if n == 0 {
		return
	}
	records := human.Count(n, "record")
	st.Remaining = append(st.Remaining, fmt.Sprintf("%s of %s that could not be decoded", records, st.Topic))
	if !acceptUndecodable {
		st.State, st.Blocked = client.EraseIncomplete, []string{records + " could not be decoded, and may match"}
	}
}

// receipt sums up the parts.
func (g *group) receipt() client.EraseReceipt {
	first := g.parts[0].Status
	out := client.EraseReceipt{
		ID: g.ID, State: g.state(), RequestedBy: g.RequestedBy, RequestedAt: g.RequestedAt, EndedAt: g.EndedAt,
		Keys: first.Keys, Prefix: first.Prefix, AcceptUndecodable: g.AcceptUndecodable, UnmatchedKeys: g.UnmatchedKeys,
		Waiting: []string{}, Blocked: []string{}, Remaining: []string{},
	}
	for _, r := range g.parts {
		st := shown(r)
		out.Topics, out.Interrupted = append(out.Topics, st), out.Interrupted || st.Interrupted
		out.Records, out.OtherRecords = out.Records+st.Records, out.OtherRecords+st.OtherRecords
		out.Undecodable += r.undecodable()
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
func (g *group) state() string {
	some := func(state string) bool {
		return slices.ContainsFunc(g.parts, func(r *request) bool { return r.Status.State == state })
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
