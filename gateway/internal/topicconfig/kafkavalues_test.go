package topicconfig

import (
	"slices"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

func TestValuesThatOnlyKafkaAcceptedNeedTheFormatLevel(t *testing.T) {
	s, _ := New(true, nil)
	for _, c := range []struct {
		name, value string
		applied     func(partition.Config) bool
	}{
		{"cleanup.policy", "", func(c partition.Config) bool { return !c.Keyed && c.Retention.Total.Age < 0 }},
		{"retention.bytes", "-5", func(c partition.Config) bool { return c.Retention.Local.Bytes == -1 }},
		{"max.message.bytes", "0", func(c partition.Config) bool { return c.MaxMessageBytes == 1 }},
		{"segment.index.bytes", "4", func(c partition.Config) bool { return c.Local.IndexBytes == 12 }},
	} {
		set, err := s.Check("create topic", "t", map[string]string{c.name: c.value})
		if err != nil || !c.applied(s.Config(set)) || s.LevelOf(set) != format.KafkaValues {
			t.Errorf("%s=%s: level %d, %+v, %v", c.name, c.value, s.LevelOf(set), s.Config(set), err)
		}
		if usual := map[string]string{c.name: s.byName[c.name].Default}; s.LevelOf(usual) != format.Base {
			t.Errorf("%v needs level %d", usual, s.LevelOf(usual))
		}
	}
}

func TestInheritedDisklessIsNotTheTopicsOwnSetting(t *testing.T) {
	byDefault, _ := New(true, map[string]string{control.DisklessEnable: "true"})
	plain, _ := New(true, nil)
	set := map[string]string{}
	want := func(what string, s *Table, source int8) {
		t.Helper()
		all := s.Describe(set)
		e := all[slices.IndexFunc(all, func(e ConfigEntry) bool { return e.Name == control.DisklessEnable })]
		if e.Value != "true" || e.Source != source || !Diskless(set) {
			t.Fatalf("%s: %+v, want source %d", what, e, source)
		}
	}
	alter := func(s *Table, replace bool, ops ...ConfigOp) (err error) {
		next, err := s.Alter("alter configs", control.Topic{Name: "t", Configs: set}, ops, replace)
		if err == nil {
			set = next
		}
		return err
	}
	unset := ConfigOp{control.DisklessEnable, OpDelete, nil}
	byDefault.ApplyDisklessDefault(set, format.Newest)
	want("created", byDefault, SourceStatic)
	for _, step := range []struct {
		what    string
		s       *Table
		replace bool
		op      ConfigOp
		source  int8
	}{
		{"other settings replaced", byDefault, true, ConfigOp{"segment.ms", OpSet, new("5")}, SourceStatic},
		{"deleted after the default changed", plain, false, unset, SourceStatic},
		{"set", byDefault, false, ConfigOp{control.DisklessEnable, OpSet, new("true")}, SourceTopic},
		{"deleted", byDefault, false, unset, SourceStatic},
	} {
		if err := alter(step.s, step.replace, step.op); err != nil {
			t.Fatalf("%s: %v", step.what, err)
		}
		want(step.what, step.s, step.source)
	}
	set = map[string]string{}
	byDefault.ApplyDisklessDefault(set, format.Base)
	if byDefault.LevelOf(set) != format.Base {
		t.Errorf("creating %v raises the format level", set)
	}
	wantKind(t, "switching back", alter(plain, false, unset), tiers.InvalidConfig, "cannot be switched back")
}
