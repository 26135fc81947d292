package policies

import (
	"cmp"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers/partition"
)

// maxFailures is the number of consecutive failures, each the policy's own fault, after which a
// partition stops invoking the policy.
const maxFailures = 5

// streak is a policy's consecutive failures in one partition.
type streak struct {
	Count int         `json:"count"`
	Last  storedError `json:"last"`
}

// quarantine returns nil unless the streak has reached the limit.
func (s streak) quarantine(topic string) error {
	if s.Count < maxFailures {
		return nil
	}
	return plugins.Fail(plugins.Quarantine, "the policy failed %d times in a row and is quarantined; activate another version, run `strandline policy rollback %s`, "+
		"or activate it again to retry; last failure: %w", s.Count, topic, s.Last)
}

// checkQuarantine returns an error if the partition must not invoke the policy. pass is nil for
// compaction.
func (c *Catalog) checkQuarantine(in invocation, pass *plugins.Pass) (quarantine error) {
	due := false
	err := c.updateHealth(in.Topic, func(h *topicHealth) {
		p := h.of(in.kind, in.Policy)
		quarantine = p.Failing[in.Partition].quarantine(in.Topic)
		due = quarantine != nil && in.role == partition.RoleActive && p.Trial.add(quarantine)
	})
	if err != nil {
		return plugins.Fail(plugins.Busy, "cannot read the policy state from the control database: %w", err)
	}
	if due {
		c.startRollback(in, pass, quarantine)
	}
	return quarantine
}

// recordResult counts the result of an invocation and returns the error to report to the partition.
func (c *Catalog) recordResult(in invocation, pass *plugins.Pass, result error) error {
	if result != nil && !plugins.ClassOf(result).OwnFault() {
		return result
	}
	var failures streak
	due := false
	if !c.tryUpdateHealth(in.Topic, func(h *topicHealth) {
		p := h.of(in.kind, in.Policy)
		due = in.role == partition.RoleActive && p.Trial.add(result)
		if result == nil {
			delete(p.Failing, in.Partition)
			return
		}
		if p.Failing == nil {
			p.Failing = map[int32]streak{}
		}
		failures = streak{p.Failing[in.Partition].Count + 1, storeError(result)}
		p.Failing[in.Partition] = failures
	}) {
		return result
	}
	if due {
		c.startRollback(in, pass, result)
	}
	return cmp.Or(failures.quarantine(in.Topic), result)
}

// Forgive lifts the quarantines of a module and restarts its trial. A failed load is retried.
func (c *Catalog) Forgive(digest string) {
	c.clearLoadFailures(digest)
	err := c.updateAllHealth(func(h *topicHealth) {
		for i := range h.Policies {
			if p := &h.Policies[i]; p.Module == digest {
				p.Failing, p.Trial = nil, trial{Working: p.Trial.Working}
			}
		}
	})
	if err != nil {
		c.o.Log.Warn("failed to reset the policy's failure counts; if the policy is suspended for repeated failures, activate it again", "policy", digest, "err", err)
	}
}

func (c *Catalog) clearLoadFailures(digest string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m := c.loaded[digest]; m != nil && m.failed() {
		delete(c.loaded, digest)
	}
	for p, u := range c.uses {
		if p.Module == digest && u.failed() {
			delete(c.uses, p)
		}
	}
}
