package topicconfig

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// ConfigOp is one change of a setting.
type ConfigOp struct {
	Name  string
	Op    int8 // 0 set, 1 delete, 2 append, 3 subtract, as on the wire (KIP-339)
	Value *string
}

// The operations of ConfigOp.
const (
	OpSet int8 = iota
	OpDelete
	OpAppend
	OpSubtract
)

// Alter returns the settings that a topic has after the operations. Errors name op.
func (s *Table) Alter(op string, t control.Topic, ops []ConfigOp, replace bool) (map[string]string, error) {
	next := maps.Clone(t.Configs)
	if replace {
		next, ops = s.startReplacement(t.Configs, ops)
	}
	seen := map[string]bool{}
	for _, o := range ops {
		if seen[o.Name] {
			return nil, tiers.E(tiers.InvalidRequest, op, t.Name, "setting %q is named twice", o.Name)
		}
		seen[o.Name] = true
		if (o.Name == PreviousPolicy || o.Name == previousCompaction) && o.Op == OpDelete {
			continue
		}
		setting, err := s.find(op, t.Name, o.Name)
		if err != nil {
			return nil, err
		}
		if err := s.alterOne(t.Name, setting, o, next); err != nil {
			return nil, err
		}
	}
	if err := s.alterDiskless(t, ops, next); err != nil {
		return nil, err
	}
	next = SetOf(control.Topic{Configs: next})
	// A topic that came from a cluster keeps a value that a single node would not accept.
	inSync, inherited := next[minInSync]
	if inherited = inherited && inSync == t.Configs[minInSync]; inherited {
		delete(next, minInSync)
	}
	next, err := s.Check(op, t.Name, next)
	if err != nil {
		return nil, err
	}
	if inherited {
		next[minInSync] = inSync
	}
	s.remember(t.Configs, next)
	if seen[previousCompaction] {
		delete(next, previousCompaction)
	}
	if seen[PreviousPolicy] {
		s.clearRollback(next, seen[PolicySettings])
	}
	if mark, ok := t.Configs[control.Rewritten]; ok {
		next[control.Rewritten] = mark
	}
	s.keepActivation(t.Configs, next)
	if s.inheritsDiskless(t, ops) {
		next[inheritedDiskless] = "true"
	}
	return next, cmp.Or(KeepImport(op, t, next), s.CheckRewritable(op, t, next), s.checkRemoteStays(t, next))
}

func (s *Table) alterOne(place string, t *TopicSetting, o ConfigOp, next map[string]string) error {
	const op = "alter configs"
	if o.Op == OpDelete {
		delete(next, o.Name)
		return nil
	}
	if o.Value == nil {
		return tiers.E(tiers.InvalidRequest, op, place, "setting %q has no value", o.Name)
	}
	switch o.Op {
	case OpSet:
		next[o.Name] = *o.Value
		return nil
	case OpAppend, OpSubtract:
	default:
		return tiers.E(tiers.InvalidRequest, op, place, "setting %q: unknown operation %d", o.Name, o.Op)
	}
	if t.Type != TypeList {
		return tiers.E(tiers.InvalidConfig, op, place, "setting %q is not a list, so APPEND and SUBTRACT do not apply: use SET", o.Name)
	}
	now, _ := s.value(t, next)
	have := words(now)
	given := words(*o.Value)
	have = slices.DeleteFunc(have, func(w string) bool { return slices.Contains(given, w) })
	if o.Op == OpAppend {
		have = append(have, given...)
	}
	next[o.Name] = strings.Join(have, ",")
	return nil
}

// ErrSwitchOff rejects a request that disables remote storage without stating what happens to
// remote-only records.
var ErrSwitchOff = errors.New("remote.storage.enable=false needs confirmation")

// checkRemoteStays allows disabling remote storage only together with remote.log.delete.on.disable
// (KIP-950).
func (s *Table) checkRemoteStays(t control.Topic, next map[string]string) error {
	if !s.Remote(t.Configs) || s.Remote(next) {
		return nil
	}
	if v, _ := s.value(s.byName["remote.log.delete.on.disable"], next); v == "true" && next[EnableRemote] == "false" {
		return nil
	}
	return tiers.E(tiers.InvalidConfig, "alter configs", t.Name, "%w", ErrSwitchOff)
}

func replicated(t control.Topic) bool {
	return slices.ContainsFunc(t.Partitions, func(p control.Partition) bool { return len(p.Replicas) > 1 })
}

// CheckRewritable rejects settings under which the replicas of t would have to make such a rewrite,
// or keep its result, without the bucket.
func (s *Table) CheckRewritable(op string, t control.Topic, next map[string]string) error {
	switch {
	case !replicated(t) || s.Remote(next):
	case s.Config(next).Compaction.Uncompacted && (s.Remote(t.Configs) || !s.Config(t.Configs).Compaction.Uncompacted):
		return tiers.E(tiers.InvalidConfig, op, t.Name,
			"a policy on an uncompacted topic with several replicas needs remote storage: set %s=true", EnableRemote)
	case next[control.Rewritten] != "" && s.Remote(t.Configs):
		return tiers.E(tiers.InvalidConfig, op, t.Name,
			"remote storage cannot be disabled, because a policy or an erase request has rewritten records that "+
				"the replicas read from the bucket: copy the records to a new topic, or reduce the replicas to one")
	}
	return nil
}

// CheckFit rejects a change that attaches a compaction policy which does not fit the topic's replicas
// or schemas.
func (cf *Validator) CheckFit(ctx context.Context, t control.Topic, next map[string]string) error {
	if err := cf.checkReplacing(ctx, t, next); err != nil {
		return err
	}
	if err := cf.checkThinning(ctx, t.Name, t.Configs, next); err != nil {
		return err
	}
	return cf.checkSchemas(ctx, t.Name, t.Configs, next)
}

// checkReplacing rejects a policy that replaces records on a replicated topic without remote storage.
func (cf *Validator) checkReplacing(ctx context.Context, t control.Topic, next map[string]string) error {
	p := cf.settings.Config(next).Compaction.Policy
	if !replicated(t) || cf.settings.Remote(next) || !slices.Contains(cf.settings.broughtCompaction(t.Configs, next), p) {
		return nil
	}
	policy, err := cf.o.Cleaner.Policies.OpenCompactor(ctx, p, tiers.TopicPartition{Topic: t.Name}, partition.RoleDryRun)
	if err != nil {
		return err
	}
	defer policy.Close()
	if policy.Manifest().Asks(plugins.MayReplace) {
		return tiers.E(tiers.InvalidConfig, "attach a policy to", t.Name,
			"a policy that replaces records needs remote storage on a topic with several replicas: set %s=true", EnableRemote)
	}
	return nil
}
