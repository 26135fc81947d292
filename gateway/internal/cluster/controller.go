package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
)

const uncleanSetting = "unclean.leader.election.enable"

// edit changes partitions in one transaction, given the nodes as of that transaction.
func (m *Member) edit(ctx context.Context, ids []tiers.TopicID, f func(*State, []control.Topic) error) (control.Rev, error) {
	return m.o.Store.EditReplicas(ctx, m.session, ids, func(body []byte, topics []control.Topic) error {
		s, err := decodeState(control.ClusterRecord{Body: body, Now: m.State().record.Now})
		if err != nil {
			return err
		}
		return f(s, topics)
	})
}

// setting returns a topic's setting, or "" if the built-in default applies.
func (m *Member) setting(t control.Topic, name string) string {
	return strings.TrimSpace(cmp.Or(t.Configs[name], m.o.Defaults[name]))
}

func (m *Member) minInSync(t control.Topic) int {
	n, _ := strconv.Atoi(m.setting(t, "min.insync.replicas")) // the broker has validated it
	return max(n, 1)
}

func (m *Member) policyOf(s *State, t control.Topic) policy {
	p := policy{unclean: strings.EqualFold(m.setting(t, uncleanSetting), "true")}
	p.flushes = cmp.Or(m.setting(t, "strandline.ack"), "fsync") == "fsync"
	if m.format.Level() >= format.EligibleReplicas {
		p.minInSync = m.minInSync(t)
	}
	if m.o.BalanceDelay > 0 {
		p.stableSince = s.record.Now.Add(-m.o.BalanceDelay)
	}
	return p
}

// reconcile applies the election rules to the listed topics, or to all if ids is nil.
func (m *Member) reconcile(ctx context.Context, ids []tiers.TopicID) (control.Rev, error) {
	var elected int
	rev, err := m.edit(ctx, ids, func(s *State, topics []control.Topic) error {
		elected = 0
		for _, t := range topics {
			rules := m.policyOf(s, t)
			for i, p := range t.Partitions {
				q := s.reconcile(p, rules)
				if t.Partitions[i] = q; q.Leader != p.Leader {
					elected++
				}
			}
		}
		return nil
	})
	if err == nil && elected > 0 {
		m.o.Log.Info("elected partition leaders", "partitions", elected)
	}
	return rev, err
}

func isUnclean(before, after control.Partition) bool {
	return !before.Seal.Sealed() && !in(electable(replicated(before)))(after.Leader) ||
		before.Placement.DiskLost && !after.Placement.DiskLost
}

func (m *Member) logUnclean(partitions []string) {
	if len(partitions) > 0 {
		m.o.Log.Error("unclean leader election; acknowledged records may be lost", "partitions", partitions)
	}
}

// reconcileNow applies the election rules and waits until all nodes know the result.
func (m *Member) reconcileNow(ctx context.Context) error {
	rev, err := m.reconcile(ctx, nil)
	if err != nil {
		return err
	}
	return m.AwaitApplied(ctx, Progress{Leaders: rev})
}

// controller holds the state of the election task.
type controller struct {
	*Member
	checked string      // the inputs for which no election was due
	stored  control.Rev // of the last elections
}

func (c *controller) step(ctx context.Context) error {
	s, v := c.State(), c.View()
	if !c.IsController() || v == nil || v.latest.rev < c.stored {
		return nil
	}
	inputs := fmt.Append(nil, v.latest.rev)
	for _, n := range s.Nodes {
		stable := s.record.Now.Sub(n.Since) > c.o.BalanceDelay
		inputs = fmt.Append(inputs, " ", n.ID, n.Status, n.Drained, n.Health.Unfit, stable, s.silent(n.ID))
	}
	if string(inputs) == c.checked {
		return nil
	}
	var due []tiers.TopicID
	for id, t := range v.latest.topics {
		rules := c.policyOf(s, t)
		if slices.ContainsFunc(t.Partitions, func(p control.Partition) bool { return s.reconcile(p, rules).Epoch != p.Epoch }) {
			due = append(due, id)
		}
	}
	if len(due) == 0 {
		c.checked = string(inputs)
		return nil
	}
	rev, err := c.reconcile(ctx, due)
	if err == nil {
		c.stored = rev
	}
	return err
}
