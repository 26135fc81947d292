package topicconfig

import (
	"cmp"
	"math"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

func disklessSettings() []TopicSetting {
	return []TopicSetting{
		boolean(control.DisklessEnable, "", "false",
			"Whether the topic is object-first: a batch is acknowledged once it is in the bucket. Setting it on an existing topic starts the switch to object-first storage, "+
				"which cannot be reversed. It needs a bucket. As a node default it applies only to new topics that have remote storage and are not compacted.",
			func(*partition.Config, bool) {}), // partitions follow their seal state
		integer("strandline.switch.local.hold.bytes", "", TypeLong, "10737418240", 0, math.MaxInt64,
			"Bytes per partition that the leader keeps on local disk for lagging followers during phase 1 of a switch to object-first storage, while the existing records are uploaded.",
			func(c *partition.Config, n int64) { c.SwitchHoldBytes = n }),
	}
}

// inheritedDiskless is a key of Topic.Configs that is not a setting. A topic that is object-first by
// the node's default stores diskless.enable=true, because it must stay so if the default changes.
// This mark keeps that value from being reported as the topic's own, which tools would copy or delete.
const inheritedDiskless = "strandline.diskless.inherited"

// Diskless reports whether the settings make a topic object-first.
func Diskless(set map[string]string) bool { return set[control.DisklessEnable] == "true" }

// ignoresNodeDefault reports whether a topic is exempt from the node's default for a setting, so
// that changing a default neither switches a topic nor invalidates an object-first one.
func ignoresNodeDefault(name string, set map[string]string) bool {
	return name == control.DisklessEnable || Diskless(set) && (name == EnableRemote || name == CleanupPolicy)
}

// checkDiskless returns why a topic with these settings cannot be object-first.
func (s *Table) checkDiskless(set map[string]string) error {
	switch {
	case !s.bucket:
		return invalidValue("object-first topics need an object store: set bucket")
	case !s.Remote(set):
		return invalidValue("object-first topics need remote.storage.enable=true")
	}
	return nil
}

// ApplyDisklessDefault makes a new topic object-first if that is the node's default and the topic
// qualifies. Creating such a topic must not raise the format level.
func (s *Table) ApplyDisklessDefault(set map[string]string, level format.Level) {
	_, explicit := set[control.DisklessEnable]
	if !explicit && !Importing(set) && Diskless(s.Static) && s.checkDiskless(set) == nil && !s.Config(set).Keyed {
		set[control.DisklessEnable] = "true"
		if level >= format.KafkaValues {
			set[inheritedDiskless] = "true"
		}
	}
}

// inheritsDiskless reports whether an object-first topic has no diskless.enable of its own after ops.
func (s *Table) inheritsDiskless(t control.Topic, ops []ConfigOp) bool {
	inherited := t.Configs[inheritedDiskless] != ""
	if i := slices.IndexFunc(ops, func(o ConfigOp) bool { return o.Name == control.DisklessEnable }); i >= 0 {
		return ops[i].Op == OpDelete && Diskless(t.Configs) && (inherited || Diskless(s.Static))
	}
	return inherited
}

// alterDiskless completes next, the result of ops, for a topic that is or becomes object-first.
func (s *Table) alterDiskless(t control.Topic, ops []ConfigOp, next map[string]string) error {
	names := func(name string) bool {
		return slices.ContainsFunc(ops, func(o ConfigOp) bool { return o.Name == name })
	}
	value, _ := s.byName[control.DisklessEnable].check(cmp.Or(next[control.DisklessEnable], "false"))
	switch {
	case Diskless(t.Configs) && !names(control.DisklessEnable), s.inheritsDiskless(t, ops):
		next[control.DisklessEnable] = "true" // also if AlterConfigs replaces all settings
	case Diskless(t.Configs) && value == "false":
		return tiers.E(tiers.InvalidConfig, "alter configs", t.Name, "an object-first topic cannot be switched back to classic: copy its records to a new topic instead")
	case !Diskless(t.Configs) && value == "true":
		if !names(EnableRemote) {
			delete(next, EnableRemote) // the switch turns remote storage on
		}
		_, own := next[CleanupPolicy]
		if policy, ok := s.Static[CleanupPolicy]; ok && !own {
			next[CleanupPolicy] = policy // a topic that is compacted by default must not start to expire
		}
	}
	return nil
}
