package broker

// The controller's side of the switch: it stores the next phase of the partitions that this node
// leads. The partitions of a topic that are ready together share one change.

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
)

// While a switch is in progress, the delay between checks grows from the first value to the second.
const (
	firstSwitchCheck = 10 * time.Millisecond
	lastSwitchCheck  = 100 * time.Millisecond
)

// Every change stores the whole topic. Partitions that are ready therefore wait for the others:
// briefly for the seal, because their producers are held, and longer for phase 2.
const (
	sealGrouping   = 200 * time.Millisecond
	phase2Grouping = 2 * time.Second
)

// switchLoop runs whenever the catalog changes or a partition goes offline.
func (sw *switcher) switchLoop(ctx context.Context) {
	var again <-chan time.Time
	readySince := map[tiers.TopicID]time.Time{}
	for delay, failing := firstSwitchCheck, false; sw.guard.Fenced() == nil; {
		select {
		case <-sw.switches:
			delay = firstSwitchCheck
		case <-again:
			delay = min(2*delay, lastSwitchCheck)
		case <-ctx.Done():
			return
		}
		waiting, err := false, sw.dropDeletedTopics(ctx)
		for _, e := range sw.catalog.Load().entries {
			if !e.usesSeal {
				delete(readySince, e.topic.ID)
				continue
			}
			waiting = waiting || slices.ContainsFunc(e.topic.Partitions, func(p control.Partition) bool { return p.Seal.Switching() })
			if sw.switchDue(e, readySince) {
				err = errors.Join(err, sw.advanceSwitch(ctx, e))
			}
		}
		if err != nil && !failing && ctx.Err() == nil {
			sw.o.Log.Warn("advancing a switch to object-first storage or cleaning up deleted object-first topics failed and will be retried", "err", err)
		}
		if again, failing = nil, err != nil; waiting || failing {
			again = time.After(delay)
		}
	}
}

// switchDue reports whether the topic has steps to store that should not wait for further partitions.
func (sw *switcher) switchDue(e *entry, readySince map[tiers.TopicID]time.Time) bool {
	ready, switching, grouping := len(sw.switchSteps(e)), 0, phase2Grouping
	for _, p := range e.topic.Partitions {
		if p.Leader == sw.o.Node.ID && p.Seal.Switching() {
			if switching++; isPending(p) {
				grouping = sealGrouping
			}
		}
	}
	since := cmp.Or(readySince[e.topic.ID], time.Now())
	if 0 < ready && ready < switching && time.Since(since) < grouping {
		readySince[e.topic.ID] = since
		return false
	}
	delete(readySince, e.topic.ID)
	return ready > 0
}

// advanceSwitch stores what the leaders on this node propose for one topic.
func (sw *switcher) advanceSwitch(ctx context.Context, e *entry) error {
	return sw.changeSeal(ctx, e.topic.Name, func(ctx context.Context, e *entry) error {
		steps := sw.switchSteps(e)
		if len(steps) == 0 {
			return nil
		}
		return sw.editSeals(ctx, e.topic, func(t *control.Topic) error {
			var errs []error // one partition's failure does not hold up the others
			for _, step := range steps {
				errs = append(errs, step(t))
			}
			if slices.Contains(errs, nil) {
				return nil
			}
			return errs[0]
		})
	})
}

// switchSteps returns the edits that are due for the partitions that this node leads.
func (sw *switcher) switchSteps(e *entry) (steps []func(*control.Topic) error) {
	for i, p := range e.topic.Partitions {
		if p.Seal.Phase == seal.Classic || p.Leader != sw.o.Node.ID {
			continue
		}
		st := e.slots[i].state.Load()
		if st.owner != nil && p.Seal.Switching() {
			proposal, ready := st.owner.Proposal()
			if ready && (proposal.To != seal.Phase2 || sw.prefixVerified(e.slots[i], st.owner)) {
				steps = append(steps, func(t *control.Topic) error {
					return t.Partitions[i].Switch(func(p *seal.Partition) error { return p.Advance(proposal) })
				})
			}
		}
		// A leader whose log is short or cannot be recreated yields to an in-sync replica.
		other := slices.IndexFunc(p.InSync, func(n tiers.NodeID) bool { return n != p.Leader && !sw.offline(n) })
		if st.offline && other >= 0 {
			steps = append(steps, func(t *control.Topic) error {
				if t.Partitions[i].Epoch != p.Epoch {
					return tiers.E(tiers.Conflict, "elect leader", t.Name, "partition %d already has a new leader", i)
				}
				return t.Elect(control.Election{Partition: e.slots[i].identity.ID, Leader: p.InSync[other], Without: []tiers.NodeID{p.Leader}})
			})
		}
	}
	return steps
}
