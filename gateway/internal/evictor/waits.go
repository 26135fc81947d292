package evictor

import (
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/eviction"
)

// stalledAfter is how long writes wait for a leader that finishes none of the awaited uploads.
const stalledAfter = 20 * time.Second

// replica identifies a log of this node.
type replica struct {
	partition tiers.PartitionID
	leader    tiers.NodeID
}

// wait is a requested upload that depends on other nodes.
type wait struct {
	end      tiers.Offset
	since    time.Time
	progress time.Time // when its leader last finished an awaited upload; frozen once it is stalled
}

// waits holds the oldest wait of each replica that has one.
type waits map[replica]wait

// continued returns the waits that have not ended, and notes them in their logs. A long queue of
// uploads is no stall as long as it moves.
func (ws waits) continued(replicas []replica, logs []eviction.Log, now time.Time) waits {
	moved := map[tiers.NodeID]bool{}
	for i, r := range replicas {
		if w, ok := ws[r]; ok && logs[i].UploadedEnd >= w.end {
			moved[r.leader] = true
		}
	}
	left := waits{}
	for i, r := range replicas {
		w, l := ws[r], &logs[i]
		if end, ok := l.Awaited(); !ok || end != w.end {
			continue
		}
		l.Waited, l.Stalled = now.Sub(w.since), now.Sub(w.progress) >= stalledAfter
		if moved[r.leader] && !l.Stalled {
			w.progress = now
		}
		left[r] = w
	}
	return left
}

// begin adds the uploads that the steps request.
func (ws waits) begin(replicas []replica, logs []eviction.Log, steps map[int]eviction.Step, now time.Time) {
	for i, step := range steps {
		if end, ok := logs[i].Awaited(); ok && step.UploadEnd > 0 && ws[replicas[i]].end != end {
			ws[replicas[i]] = wait{end, now, now}
		}
	}
}
