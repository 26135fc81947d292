package policies

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers/partition"
)

// A newly activated policy is rolled back automatically if more than maxTrialFailures of its first
// trialRuns invocations fail, counted over all partitions, and the previous policy was working.
const (
	trialRuns        = 20
	maxTrialFailures = 3
)

// Revert restores a topic's previous policy if the current one is still from and worked returns
// true for the previous one. It returns the zero Policy if it changed nothing.
type Revert func(ctx context.Context, topic string, from partition.Policy, worked func(partition.Policy) bool) (to partition.Policy, err error)

// trial counts the first invocations of a topic's active policy.
type trial struct {
	Runs     int  `json:"runs"`
	Failures int  `json:"failures"`
	Working  bool `json:"working"` // the latest invocation succeeded
	Settled  bool `json:"settled"` // the rollback is complete or impossible
}

// add counts a result and reports whether a rollback is due. It stays due until Settled is set, so
// any node can complete a rollback that failed or was interrupted.
func (t *trial) add(err error) bool {
	if t.Working = err == nil; t.Runs < trialRuns {
		if t.Runs++; err != nil {
			t.Failures++
		}
	}
	return err != nil && t.Failures > maxTrialFailures && !t.Settled
}

// Reverted describes an automatic rollback.
type Reverted struct {
	At       time.Time
	From, To partition.Policy
	Err      error
}

// String names the policy that failed, the time of the rollback and the failure.
func (r Reverted) String() string {
	return fmt.Sprintf("%s failed after activation and was rolled back at %s: %v", r.From.Module, r.At.UTC().Format(time.RFC3339), r.Err)
}

// rollback is the stored form of Reverted.
type rollback struct {
	At    time.Time        `json:"at"`
	From  partition.Policy `json:"from"`
	To    partition.Policy `json:"to"`
	Cause storedError      `json:"cause"`
}

// RevertBy enables the automatic rollback of retention policies. A node does not call it (W4).
//
// Deprecated: A node no longer rolls back a retention policy by itself.
func (c *Catalog) RevertBy(f Revert) { c.setRevert(plugins.Retention, f) }

// RevertCompactionBy enables the automatic rollback of compaction policies.
func (c *Catalog) RevertCompactionBy(f Revert) { c.setRevert(plugins.Compaction, f) }

func (c *Catalog) setRevert(kind plugins.Kind, f Revert) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.revert[kind] = f
}

// Reverted returns the last automatic rollback of a topic's retention policy.
func (c *Catalog) Reverted(topic string) (r Reverted, ok bool) {
	return c.reverted(topic, plugins.Retention)
}

// RevertedCompaction returns the last automatic rollback of a topic's compaction policy.
func (c *Catalog) RevertedCompaction(topic string) (r Reverted, ok bool) {
	return c.reverted(topic, plugins.Compaction)
}

func (c *Catalog) reverted(topic string, kind plugins.Kind) (r Reverted, ok bool) {
	c.tryUpdateHealth(topic, func(h *topicHealth) {
		if stored, found := h.Rollbacks[kind]; found {
			r, ok = Reverted{stored.At, stored.From, stored.To, stored.Cause}, true
		}
	})
	return r, ok
}

// startRollback runs rollBack in the background, unless it is already running for the topic.
func (c *Catalog) startRollback(in invocation, pass *plugins.Pass, cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key, revert := in, c.revert[in.kind]
	key.Partition = 0
	if revert == nil || c.rollingBack[key] || c.life.Err() != nil {
		return
	}
	c.rollingBack[key] = true
	c.tasks.Go(func() {
		if err := c.rollBack(revert, in, pass, cause); err != nil {
			c.o.Log.Error("automatic policy rollback failed; retrying after the next policy failure", "topic", in.Topic, "policy", in.Module, "cause", cause, "err", err)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.rollingBack, key)
	})
}

func (c *Catalog) rollBack(revert Revert, in invocation, pass *plugins.Pass, cause error) error {
	var readErr error
	trialOf := func(p partition.Policy) (t trial) {
		readErr = c.updateHealth(in.Topic, func(h *topicHealth) { t = h.of(in.kind, p).Trial })
		return t
	}
	if t := trialOf(in.Policy); t.Settled || t.Failures <= maxTrialFailures {
		return readErr
	}
	to, err := revert(c.life, in.Topic, in.Policy, func(p partition.Policy) bool { return trialOf(p).Working })
	if err := errors.Join(err, readErr); err != nil {
		return err
	}
	restored := to != partition.Policy{}
	if restored {
		c.o.Log.Error("rolled back a policy that failed after activation", "topic", in.Topic, "kind", in.kind, "policy", in.Module, "restored_policy", to.Module, "err", cause)
		c.noteFailure(in, pass, plugins.ClassOf(cause), fmt.Errorf("rolled back to %s after %d failures: %w", to.Module, maxTrialFailures+1, cause))
	}
	c.tryUpdateHealth(in.Topic, func(h *topicHealth) {
		t := &h.of(in.kind, in.Policy).Trial
		t.Settled = t.Failures > maxTrialFailures // unless it was activated again meanwhile
		if h.Rollbacks == nil {
			h.Rollbacks = map[plugins.Kind]rollback{}
		}
		if restored {
			h.Rollbacks[in.kind] = rollback{c.o.Now(), in.Policy, to, storeError(cause)}
		}
	})
	return nil
}
