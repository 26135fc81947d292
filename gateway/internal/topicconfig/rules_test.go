package topicconfig

import (
	"testing"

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
		{Module: "builtin:keep-latest", Settings: "{}"},
	} {
		if topic.Configs, err = table.Alter("test", topic, RestoreCompaction(p), false); err != nil {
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
