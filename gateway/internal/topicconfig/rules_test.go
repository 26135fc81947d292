package topicconfig

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers/partition"
)

func TestRollbackRestoresRulesAndOnlyRulesNeedLevel3(t *testing.T) {
	table, err := New(true, nil)
	if err != nil {
		t.Fatal(err)
	}
	topic := control.Topic{Name: "t", Configs: map[string]string{CleanupPolicy: byKey}}
	var last partition.Policy
	for i, p := range []partition.Policy{
		{Module: "builtin:keep-latest", Settings: `{"a":"\n b/"}`},
		{Module: "builtin:key-prefix", Settings: "{}", DataSet: "keys@1"},
		{Rules: "- drop: listed(key) # a/b\n\n- redact: a\n", Format: "avro", DataSet: "keys@2"},
		{Module: "builtin:keep-latest", Settings: "{}", Rules: "- redact: b", Format: "json"},
		{Module: "builtin:key-prefix", Settings: "{}", Format: "protobuf"},
		{Module: "builtin:keep-latest", Settings: "{}"},
	} {
		if topic.Configs, err = table.Alter("test", topic, RestoreCompaction(last, p), false); err != nil {
			t.Fatal(err)
		}
		active, _, previous := NewValidator(table, ValidatorOptions{}).CompactionPolicyOf(topic)
		if active != p || previous != last {
			t.Errorf("got %q after %q, want %q after %q", active, previous, p, last)
		}
		if level := table.LevelOf(topic.Configs); (level == format.Rules) != (i >= 2) {
			t.Errorf("%q needs format level %d", p, level)
		}
		last = p
	}
	if level := table.LevelOf(map[string]string{Rules: "- redact: a"}); level != format.Rules {
		t.Errorf("rules over JSON need format level %d", level)
	}
}

func TestReplacingAllSettingsKeepsRulesAndTheirFormat(t *testing.T) {
	table, err := New(true, map[string]string{CleanupPolicy: byKey})
	if err != nil {
		t.Fatal(err)
	}
	topic := control.Topic{Name: "t", Configs: map[string]string{Rules: "- redact: a", ValueFormat: "avro"}}
	if next, err := table.Alter("test", topic, nil, true); err != nil || next[Rules] == "" || next[ValueFormat] != "avro" {
		t.Error(next, err)
	}
}

func TestRulesCannotBeANodeDefault(t *testing.T) {
	_, err := New(true, map[string]string{CleanupPolicy: byKey, Rules: "- redact: a"})
	if err == nil || !strings.Contains(err.Error(), "for each topic") {
		t.Error(err)
	}
}

// namedByDigest gives each module its own name.
type namedByDigest struct{ Modules }

func (namedByDigest) Name(_ context.Context, module string) string { return module }

func TestOnlyRulesThatReadTheDataSetPassItOn(t *testing.T) {
	table, err := New(true, map[string]string{CleanupPolicy: byKey})
	if err != nil {
		t.Fatal(err)
	}
	validator := NewValidator(table, ValidatorOptions{Policies: namedByDigest{}})
	for rules, want := range map[string]bool{"- redact: email": false, "- drop: listed(key)": true} {
		topic := control.Topic{Name: "t", Configs: map[string]string{
			Rules: rules, CompactionModule: "builtin:key-prefix", CompactionDataSet: "keys@1",
			"strandline.compaction.policy.shadow": "builtin:keep-latest",
		}}
		ops := validator.ownSettings(t.Context(), topic, []ConfigOp{{Name: CompactionModule, Value: new("other")}})
		if kept := !slices.Contains(ops, ConfigOp{Name: CompactionDataSet, Op: OpDelete}); kept != want {
			t.Errorf("%s: another module inherits the data set: %t", rules, kept)
		}
		if shadow := table.Config(topic.Configs).Compaction.Shadow; (shadow.DataSet == "keys@1") != want {
			t.Errorf("%s: the shadow has the data set %q", rules, shadow.DataSet)
		}
	}
}

func TestRulesAreCompiledOnce(t *testing.T) {
	var cache RuleCache
	p := partition.Policy{Rules: "- drop: lookup(key) == 'a'"}
	if allocs := testing.AllocsPerRun(10, func() { cache.UseDataSet(p) }); allocs > 0 || !cache.UseDataSet(p) {
		t.Errorf("%v allocations", allocs)
	}
}

func TestOnlyARetentionDataSetNeedsLevel3(t *testing.T) {
	table, err := New(true, nil)
	if err != nil {
		t.Fatal(err)
	}
	for dataSet, want := range map[string]format.Level{"": format.Base, "keys@1": format.DataSetValues} {
		ops := RestoreRetention(partition.Policy{Module: "builtin:time-size", Settings: "{}", DataSet: dataSet})
		if dataSet == "" {
			ops, _ = NewValidator(table, ValidatorOptions{}).Resolve(t.Context(), ops)
		}
		set, err := table.Alter("test", control.Topic{Configs: map[string]string{}}, ops, false)
		if level := table.LevelOf(set); err != nil || level != want {
			t.Errorf("the data set %q needs level %d: %v", dataSet, level, err)
		}
	}
}

func TestAValueFormatAloneKeepsTheRollbackTarget(t *testing.T) {
	table, err := New(true, map[string]string{CleanupPolicy: byKey})
	if err != nil {
		t.Fatal(err)
	}
	const previous = "builtin:key-prefix {}"
	topic := control.Topic{Configs: map[string]string{
		CompactionModule: "builtin:keep-latest", previousCompaction: previous,
	}}
	next, err := table.Alter("test", topic, []ConfigOp{{Name: ValueFormat, Value: new("avro")}}, false)
	if err != nil || next[previousCompaction] != previous {
		t.Error(next, err)
	}
}

func TestOnlyRulesWithDaysNeedLevel4(t *testing.T) {
	for limit, want := range map[string]bool{"30d": true, "720h": false} {
		level := new(Table).LevelOf(map[string]string{Rules: "- drop: age > duration('" + limit + "')"})
		if (level == 4) != want {
			t.Errorf("%s needs level %d", limit, level)
		}
	}
}

func TestOnlyRulesActivatedAtLevel4SpareAgedRecords(t *testing.T) {
	table, err := New(true, nil)
	if err != nil {
		t.Fatal(err)
	}
	const mistaken, corrected = "- drop: age > duration('720s')", "- drop: age > duration('720h')"
	topic := control.Topic{Configs: map[string]string{CleanupPolicy: byKey}}
	for i, step := range []struct {
		level       format.Level
		name, value string
		want        bool
	}{
		{3, Rules, mistaken, false},
		{4, "segment.ms", "60000", false},
		{4, Rules, mistaken, false},
		{4, Rules, corrected, true},
		{4, "segment.ms", "70000", true},
		{4, Rules, "", false},
		{3, Rules, "- drop: age > duration('30d')", true}, // the days raise the level
	} {
		next, err := table.Alter("test", topic, []ConfigOp{{Name: step.name, Value: &step.value}}, false)
		if err != nil {
			t.Fatal(err)
		}
		table.MarkActivation(topic.Configs, next, step.level, time.Now())
		topic.Configs = next
		if table.Config(next).Compaction.SpareAged != step.want || (next[spareAged] != "") != step.want ||
			SetOf(topic)[spareAged] != "" {
			t.Errorf("step %d: the settings are %v", i, next)
		}
	}
}
