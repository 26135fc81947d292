package diskcache

import (
	"time"

	"github.com/strandline-io/strandline/internal/eviction"
	"github.com/strandline-io/strandline/tiers"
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

// outageAfter is how long writes wait for uploads that fail.
const outageAfter = 15 * time.Second

// outage detects that writes wait in vain. The failure counts of the logs are not enough: each attempt
// retries its requests, and the logs take turns, so their counts may take minutes to rise.
type outage struct {
	uploaded tiers.Offset // the sum of the logs' UploadedEnd
	since    time.Time    // when an upload last finished or writes began to wait; zero if they do not
}

// lasts reports whether uploads fail, and none has finished while writes waited for outageAfter.
func (o *outage) lasts(p *plan) bool {
	if !p.Relief {
		*o = outage{}
		return false
	}
	var uploaded tiers.Offset
	failing := false
	for _, l := range p.logs {
		uploaded += l.UploadedEnd
		failing = failing || l.UploadFailures > 0 || l.Whole == eviction.Retrying
	}
	if uploaded != o.uploaded || o.since.IsZero() {
		o.uploaded, o.since = uploaded, p.at
	}
	return failing && p.at.Sub(o.since) >= outageAfter
}
