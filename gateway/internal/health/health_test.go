package health

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers"
)

// warnings returns the warnings of /readyz for a single node.
func warnings(h broker.Health) []string {
	_, out := Readiness(Combine(Node{Broker: h}.Conditions(), nil))
	return out
}

func TestEachFaultHasItsOwnWarning(t *testing.T) {
	epoch := time.Unix(0, 0)
	h := broker.Health{
		Bucket: errors.New("denied"), Control: errors.New("control down"), DiskDown: errors.New("disk down"),
		Full: errors.New("disk full"), Sweeping: errors.New("partial"),
		Offline: []string{"orders-1"}, OfflineAt: []tiers.TopicPartition{{Topic: "orders", Partition: 1}},
		Stalled: 3, StalledBy: &broker.CopiesFail{
			Partition: "orders-0", Since: epoch, Err: errors.New("no route"),
		},
		Gone: 2, GoneBy: &broker.Gone{
			Partition: "orders-2", At: epoch, Base: 5, End: 9, Err: errors.New("no such object"),
		},
	}
	got := strings.Join(warnings(h), "\n")
	for _, w := range []string{
		"the bucket is unavailable: denied", "uploads are failing for 3 of this node's partitions",
		"orders-0 since 1970-01-01T00:00:00Z: no route", "control down", "disk down", "disk full", "incomplete: partial",
		"orders-1", "strandline topic reopen orders/1", "segments of 2 of this node's partitions were missing",
		"orders-2 [5,9) at 1970-01-01T00:00:00Z: no such object",
	} {
		if !strings.Contains(got, w) {
			t.Errorf("%q is not in\n%s", w, got)
		}
	}
	h.Unclaimed = errors.New("three misses")
	got = strings.Join(warnings(h), "\n")
	if !strings.Contains(got, "three misses") || strings.Contains(got, "is unavailable") {
		t.Errorf("reported twice:\n%s", got)
	}
}

// A failed read does not prove a takeover, so the node stays ready.
func TestClaimThatCannotBeReadIsAWarning(t *testing.T) {
	node := Node{Broker: broker.Health{Unclaimed: errors.New("three misses")}}
	reasons, got := Readiness(Combine(node.Conditions(), Shared{Publishing: errors.New("behind")}.Conditions()))
	if len(reasons) > 0 || len(got) != 2 ||
		!strings.HasPrefix(got[0], "three misses;") || !strings.HasPrefix(got[1], "behind;") {
		t.Errorf("reasons %q, warnings %q", reasons, got)
	}
}

func TestHeldPartitionsAreNamed(t *testing.T) {
	of := func(name string, base tiers.Offset) broker.Held {
		return broker.Held{Partition: name, Base: base, Next: base + 10, MaxTimestamp: 4070908800000}
	}
	h := broker.Health{Held: 7, HeldBy: []broker.Held{of("my-orders-0", 5), of("orders-3", 90)}}
	want := []string{"records dated in the future block retention.ms in 7 of this node's partitions: " +
		"my-orders-0 from offset 5 on (dated 2099-01-01T00:00:00Z), " +
		"orders-3 from offset 90 on (dated 2099-01-01T00:00:00Z) and 5 more; " +
		"see when the records expire; retention.bytes still applies: `strandline segments my-orders/0 --explain`"}
	if got := warnings(h); !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
}

func TestDetailsReplaceTheSummaryOfTheSameNode(t *testing.T) {
	on := func(node int32, code, severity string) client.Condition {
		return client.Condition{Code: code, Severity: severity, Node: &node}
	}
	everywhere := client.Condition{Code: DatabaseSettings, Severity: client.SeverityWarning, Cause: "fsync=off"}
	found := []client.Condition{
		on(1, "of-a-later-release", client.SeverityWarning), everywhere, on(1, BucketUnavailable, client.SeverityWarning),
		everywhere, on(2, DiskUnresponsive, client.SeverityWarning),
	}
	shared := []client.Condition{on(2, DiskUnwritable, client.SeverityError), on(3, DiskUnwritable, client.SeverityError)}
	var got []string
	for _, c := range Combine(found, shared) {
		got = append(got, c.Severity+" "+c.Code)
	}
	want := []string{
		"error disk-unresponsive", "error disk-unwritable",
		"warning bucket-unavailable", "warning database-settings", "warning of-a-later-release",
	}
	if !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
}

func TestFailedDiskYieldsABoundedList(t *testing.T) {
	var h broker.Health
	for i := range int32(5000) {
		h.Offline = append(h.Offline, fmt.Sprint("t-", i))
		h.OfflineAt = append(h.OfflineAt, tiers.TopicPartition{Topic: "t", Partition: i})
	}
	got := warnings(h)
	if len(got) != maxNamed+1 || !strings.HasPrefix(got[maxNamed], "4990 more partitions are offline") {
		t.Errorf("%q", got)
	}
}

func TestNamesInCommandsSurviveAShell(t *testing.T) {
	for name, want := range map[string]string{
		"orders/0":     "strandline verify orders/0 --deep",
		"-orders/0":    "strandline verify --deep -- -orders/0",
		"it's $(mine)": `strandline verify 'it'\''s $(mine)' --deep`,
	} {
		if got := runOn("", "verify", name, "--deep").Command; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../../../docs/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestAnAlertCoversEveryConditionThatFailsTheCheck(t *testing.T) {
	rule := regexp.MustCompile(`expr: max by \(job, code\) \(strandline_conditions\{(.*)\}\) > 0\n`)
	// The rule selects by severity alone, so it covers each code for which the metric has an error.
	if m := rule.FindStringSubmatch(read(t, "deploy/alerts.yaml")); m == nil || m[1] != `severity="error"` {
		t.Errorf("no alert selects all errors: %q", m)
	}
}

func TestReferenceListsEveryCodeInOrder(t *testing.T) {
	var got, want []string
	for _, row := range regexp.MustCompile("(?m)^\\| \\[?`([a-z-]+)`[^|]*\\| ([a-z ]+) \\|").
		FindAllStringSubmatch(read(t, "reference/conditions.md"), -1) {
		got = append(got, row[1]+": "+row[2])
	}
	for _, k := range Kinds() {
		want = append(want, k.Code+": "+strings.Join(k.Severities, " or "))
	}
	if !slices.Equal(got, want) {
		t.Errorf("the reference has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestFailedConsolidationBeginsWithTheRecoveryThatItsCauseAdvises(t *testing.T) {
	for cause, first := range map[string]string{"run `strandline recover`": "recover --config c", "denied": "verify"} {
		node := Node{Broker: broker.Health{Consolidation: errors.New(cause)}, ConfigFlags: " --config c"}
		if got := fmt.Sprint(node.Conditions()[0].Next[0]); !strings.Contains(got, first) {
			t.Errorf("%s: the first step is %s", cause, got)
		}
	}
}

func TestAdviceCoversEachFileOfADirectoryBeforeItsRemoval(t *testing.T) {
	const imports, verifies = "strandline import", "verify --deep"
	for _, c := range []struct {
		log  broker.AsideLog
		want []string
	}{
		{broker.AsideLog{Topic: "t"}, []string{imports, "remove"}},
		{broker.AsideLog{Topic: "t", HasSaved: true}, []string{imports, verifies, "remove"}},
		{broker.AsideLog{Topic: "t", HasSaved: true, OnlySaved: true}, []string{verifies, "remove"}},
	} {
		got := Node{Broker: broker.Health{Aside: []broker.AsideLog{c.log}}}.Conditions()[0].Next
		has := func(step client.Step, text string) bool { return strings.Contains(fmt.Sprint(step), text) }
		if !slices.EqualFunc(got, c.want, has) {
			t.Errorf("%+v: the steps are %v, want %q", c.log, got, c.want)
		}
	}
}

func TestLogsThatAreSetAsideAreNamedBeforeSavedFiles(t *testing.T) {
	logs := slices.Repeat([]broker.AsideLog{{Dir: "s", Topic: "t", HasSaved: true, OnlySaved: true}}, namedAside)
	logs = append(logs, broker.AsideLog{Dir: "a", Topic: "t", From: 5}, broker.AsideLog{Dir: "b", From: -1})
	got := asideCause(logs, nil)
	if !strings.Contains(got, ": a (t/0 from offset 5), b (unknown topic), s (t/0, only saved files), ") ||
		!strings.HasSuffix(got, ", and 2 more") {
		t.Error(got)
	}
}
