package suspension

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
)

func parse(settings string) map[string]string {
	set := map[string]string{}
	for pair := range strings.FieldsSeq(settings) {
		name, value, _ := strings.Cut(pair, "=")
		set[name] = value
	}
	return set
}

func table(t *testing.T, defaults string) *topicconfig.Table {
	t.Helper()
	s, err := topicconfig.New(true, parse(defaults))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestOnlyInheritedDefaultsThatDeleteMoreSuspendATopic(t *testing.T) {
	const unknown, compact = "?", "cleanup.policy=compact"
	for _, c := range []struct{ before, after, topic, blames string }{
		{"", "", "", ""},
		{"", "retention.ms=-1", "", ""},
		{"retention.ms=-1", "", "", "retention.ms"},
		{"retention.ms=-1", "", "retention.ms=5", ""},
		{"retention.ms=-1", "", compact, ""},
		{"", "retention.bytes=5", "", "retention.bytes"},
		{compact, "", "", "cleanup.policy"},
		{"", compact, "", "cleanup.policy"},
		{compact, "", "diskless.enable=true", ""},
		{"strandline.legal.hold=true", "", "retention.ms=5", "legal.hold"},
		{"strandline.legal.hold=true", "", compact, "legal.hold"},
		{"retention.ms=-1", "", "strandline.legal.hold=true", "retention.ms"}, // the hold will end
		{"strandline.retention.protected.groups=g", "", "", "groups"},
		{"strandline.retention.policy=builtin:tiered-age", "", "", "retention.policy"},
		{"strandline.compaction.survivor=timestamp", "", compact, "survivor"},
		{"strandline.compaction.survivor=timestamp", "", "", ""},
		{"delete.retention.ms=999999999", "", compact, "delete.retention.ms"},
		{unknown, "", "", "retention.ms"},
		{unknown, "", compact, "survivor"},
		{unknown, "", "retention.ms=-1", ""},
		{unknown, "retention.bytes=5", "", "retention.ms"},
		{unknown, "retention.ms=5", "", "cleanup.policy, strandline.legal.hold"},
		{unknown, "retention.ms=5 cleanup.policy=delete strandline.legal.hold=false", "", ""},
	} {
		var r Record
		if c.before != unknown {
			r.Origin.Defaults = table(t, c.before).DeletingDefaults()
		}
		st := control.State{Topics: []control.Topic{{ID: tiers.TopicID{1}, Configs: parse(c.topic)}}}
		r.Restore(&st)
		r.Start(1, table(t, c.after), st.Topics)
		cause, ok := r.Suspended[tiers.TopicID{1}]
		if ok != (c.blames != "") || !strings.Contains(cause.Defaults, c.blames) {
			t.Errorf("%+v: %q", c, cause)
		}
	}
}

func TestEveryNodeChecksItsOwnDefaultsUntilATopicIsResumed(t *testing.T) {
	id, right, lost := tiers.TopicID{1}, table(t, "retention.ms=-1"), table(t, "")
	r, st := Record{Origin: Origin{Defaults: right.DeletingDefaults()}}, control.State{Topics: []control.Topic{{ID: id}}}
	r.Restore(&st)
	r.Start(1, right, st.Topics)
	r.Start(1, right, st.Topics)
	r.Start(2, lost, st.Topics)
	if len(r.Suspended) != 1 {
		t.Fatal("the second node was not checked")
	}
	r.resume(id)
	r.Start(3, lost, st.Topics)
	if len(r.Suspended) != 0 {
		t.Fatal("the third node undid the operator's decision")
	}
}

func TestAnotherCauseDoesNotHideTheEarlierDefaults(t *testing.T) {
	id := tiers.TopicID{1}
	r, st := Record{Origin: Origin{Defaults: parse("retention.ms=-1")}}, control.State{Topics: []control.Topic{{ID: id}}}
	r.Suspend(id, Cause{Reason: "it is a copy"})
	r.Restore(&st)
	r.Start(1, table(t, ""), st.Topics)
	if got := r.Suspended[id].String(); !strings.Contains(got, "a copy") || !strings.Contains(got, `instead of "-1"`) {
		t.Error(got)
	}
}

func TestLocationIgnoresHowABucketIsAccessed(t *testing.T) {
	got := Location("s3://logs/main?checksum=md5&driver=minio&endpoint=https://store.example:9000&region=a")
	if want := "s3://logs/main at store.example:9000"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzRecord(f *testing.F) {
	golden, err := os.ReadFile("testdata/deletion.json")
	if r, bad := decode(golden); err != nil || bad != nil || !bytes.Equal(r.encode(), bytes.TrimSpace(golden)) {
		f.Fatal("the golden file is not reproduced", err, bad)
	}
	f.Add(golden)
	f.Fuzz(func(t *testing.T, body []byte) {
		if r, err := decode(body); err == nil {
			if again, err := decode(r.encode()); err != nil || len(again.Suspended) != len(r.Suspended) {
				t.Fatal(again, err)
			}
		}
	})
}
