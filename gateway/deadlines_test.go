package gateway_test

import (
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

const (
	oneDay      = 24 * time.Hour
	readmeRules = "- drop: value.deleted == true\n- redact: [email, address.street]\n  when: age > duration(\"720h\")\n"
)

// unattended is a node whose clock a test advances, and on which nobody requests a pass.
type unattended struct {
	compactionModel
	keys int
}

func (u *unattended) now() time.Time { return time.Now().Add(time.Duration(u.clock.Load())) }

func startUnattended(t testing.TB) *unattended {
	t.Helper()
	u, c := &unattended{}, testenv.Config()
	u.t, c.Cleaner.CheckInterval = t, 2*time.Millisecond
	var err error
	u.node, err = testenv.OpenAt(t, c, mem.New(), memory.New(), u.now)
	u.must(err)
	return u
}

func (u *unattended) create(topic, rules string, extra map[string]string) {
	settings := map[string]string{
		"retention.ms": "-1", "strandline.compaction.rules": rules, "strandline.compaction.policy.uncompacted": "true",
	}
	maps.Copy(settings, extra)
	u.node.CreateTopic(topic, 1, settings)
}

func (u *unattended) produce(topic string, n int, age time.Duration, value string) {
	records := make([]client.Record, n)
	for i := range records {
		u.keys++
		records[i] = client.Record{Key: fmt.Append(nil, u.keys), Value: []byte(value), Timestamp: u.now().Add(-age)}
	}
	_, err := u.node.Admin().ProduceTo(u.t.Context(), topic, 0, records...)
	u.must(err)
}

func (u *unattended) read(topic string) []client.Record {
	polled, err := u.node.Admin().Poll(u.t.Context(), topic, 0, client.Poll{Strategy: "first", Count: 1000})
	u.must(err)
	return polled.Records
}

// settle waits until no pass is due, or if delay is not empty, until the policy is overdue for that reason.
func (u *unattended) settle(topic, delay string) (status client.PartitionCompaction) {
	u.t.Helper()
	await.Success(u.t, "the deadline of "+topic, func() (err error) {
		if status, err = u.node.Admin().Compaction(u.t.Context(), topic, 0); err != nil {
			return err
		}
		d := status.Deadline
		if d == nil || d.Overdue != (delay != "") || !strings.Contains(d.Delay, delay) ||
			delay == "" && (d.NextPass.Before(u.now()) || status.State != "idle") {
			return fmt.Errorf("%+v, %+v", status, d)
		}
		return nil
	})
	return status
}

func TestRulesKeepTheirDeadlinesThroughQuietWeeksAndRestarts(t *testing.T) {
	days, restartEvery := 36, 12
	if os.Getenv("STRANDLINE_SOAK") != "" {
		days, restartEvery = 90, 1
	}
	u, written := startUnattended(t), 0
	topics := map[string]map[string]string{
		"classic": nil, "compacted": {"cleanup.policy": "compact"}, "object-first": {"diskless.enable": "true"},
	}
	for topic, settings := range topics {
		u.create(topic, readmeRules, settings)
	}
	for step := range 4 * days {
		if day := step / 4; step%4 == 1 && (day == 0 || day > 32 && day%17 < 2) { // the first records grow old alone
			written += 20
			for topic := range topics {
				u.produce(topic, 20, 0, `{"email":"a"}`)
				u.produce(topic, 1, 0, `{"deleted":true}`)
			}
		}
		if step%(4*restartEvery) == 2 {
			u.node = u.node.Restart()
		}
		u.clock.Add(int64(oneDay / 4))
		for topic := range topics {
			applied, kept := u.settle(topic, "").Deadline.AppliedUntil, 0
			if u.now().Sub(applied) > oneDay {
				t.Fatalf("step %d: %s is applied up to %v, but not overdue", step, topic, applied)
			}
			for _, r := range u.read(topic) {
				due, redacted := r.Timestamp, strings.Contains(string(r.Value), "REDACTED")
				if strings.Contains(string(r.Value), "email") {
					due, kept = due.Add(30*oneDay), kept+1
				}
				if redacted && due.After(u.now()) || !redacted && due.Before(applied) {
					t.Fatalf("step %d: %s has %s from %v, and is applied up to %v", step, topic, r.Value, r.Timestamp, applied)
				}
			}
			if kept != written {
				t.Fatalf("step %d: %s has %d of %d records", step, topic, kept, written)
			}
		}
	}
}

func TestPassesSkipSegmentsUntilARecordComesDue(t *testing.T) {
	u := startUnattended(t)
	u.create("t", "- drop: value.missing\n- redact: email\n  when: age > duration('20m')", nil)
	u.produce("t", 5, -time.Hour, `{"email":"a"}`)
	for i, want := range []struct{ read, replaced int64 }{{5, 0}, {0, 0}, {5, 5}, {5, 0}, {0, 0}} {
		u.clock.Add(int64(30 * time.Minute))
		status := u.settle("t", "")
		if last := status.LastPass; last.RuleReport.Rules[0].Skipped != want.read || last.Kept != 5 ||
			last.PolicyReplaced != want.replaced || status.Deadline.WithinMillis != 15*60_000 {
			t.Fatalf("pass %d: %+v, %+v, %+v", i, last, last.RuleReport, status.Deadline)
		}
		u.node = u.node.Restart()
		if status := u.settle("t", ""); !status.ProbationEnd.IsZero() {
			t.Fatalf("the restart began a probation until %v", status.ProbationEnd)
		}
	}
}

func TestDropsWaitForProtectedGroupsAndRedactionsDoNot(t *testing.T) {
	u := startUnattended(t)
	for _, topic := range []string{"delete", "compact"} {
		u.create(topic, "- drop: age > duration('30d')\n- redact: email",
			map[string]string{"cleanup.policy": topic, "strandline.retention.protected.groups": "billing"})
		u.produce(topic, 5, 40*oneDay, `{"email":"a"}`)
		u.produce(topic, 3, 0, `{}`)
		u.clock.Add(int64(2 * oneDay))
		u.settle(topic, "the protected group billing has not read 5")
		if got := u.read(topic); len(got) != 8 || string(got[0].Value) != `{"email":"REDACTED"}` {
			t.Fatalf("%s has %v", topic, got)
		}
		_, err := u.node.Admin().Poll(t.Context(), topic, 0, client.Poll{Group: "billing", AutoCommit: true})
		u.must(err)
		u.clock.Add(int64(2 * time.Hour))
		u.settle(topic, "")
		if got := u.read(topic); len(got) != 3 {
			t.Fatalf("%s has %v after the group has read it", topic, got)
		}
	}
}

func TestMistakenAgeLimitIsRefusedAndPlainCompactionContinues(t *testing.T) {
	const rules = "- drop: age > duration('720s')"
	u := startUnattended(t)
	u.create("limited", rules, map[string]string{"strandline.compaction.policy.max.percent": "90"})
	u.produce("limited", 5, 0, `{}`)
	u.create("t", rules, map[string]string{"cleanup.policy": "compact"})
	u.produce("t", 5, oneDay, `{}`)
	u.produce("t", 50, -time.Minute, `{}`)
	u.keys -= 10
	u.produce("t", 10, -time.Minute, `{}`)
	u.clock.Add(int64(time.Hour))
	for topic, want := range map[string]int{"t": 55, "limited": 5} {
		u.settle(topic, "more than 90%")
		if got := len(u.read(topic)); got != want {
			t.Errorf("%s has %d records, want %d", topic, got, want)
		}
	}
	topics, err := u.node.Admin().TopicsWithSizes(t.Context())
	if err != nil || !topics[0].Deadline.Overdue {
		t.Errorf("the list has %+v: %v", topics, err)
	}
}

// BenchmarkDailyPasses reports the share of a year's history in the objects that a day's passes read after a restart.
func BenchmarkDailyPasses(b *testing.B) {
	u := startUnattended(b)
	u.create("t", readmeRules,
		map[string]string{"local.retention.bytes": "0", "strandline.compaction.policy.max.percent": "100"})
	write := func(age time.Duration) {
		u.produce("t", 24, age, `{"email":"a","text":"`+strings.Repeat("x", 4000)+`"}`)
		u.must(u.node.Admin().Roll(b.Context(), "t", 0))
	}
	day := func() {
		write(0)
		u.must(u.node.Admin().Copy(b.Context(), "t", 0, true))
		for range 4 {
			u.clock.Add(int64(oneDay / 4))
			u.settle("t", "")
		}
	}
	for age := 365 * oneDay; age > 0; age -= oneDay {
		write(age)
	}
	day()
	day()
	var share float64
	for b.Loop() {
		u.node = u.node.Restart()
		bucket, sizes, history, read := u.node.Bucket, map[string]int{}, 0, 0
		measure := func() {
			for _, key := range bucket.Keys("topics/") {
				content, _ := bucket.Bytes(key)
				sizes[key] = len(content)
			}
		}
		measure()
		for _, size := range sizes {
			history += size
		}
		before := len(bucket.Calls(memory.OpGet|memory.OpReadAt, "topics/"))
		day()
		measure()
		for _, call := range bucket.Calls(memory.OpGet|memory.OpReadAt, "topics/")[before:] {
			read += sizes[call.Key]
		}
		share = max(share, 100*float64(read)/float64(history))
	}
	b.ReportMetric(share, "%-of-history")
}

func TestChangedRulesSpareAgedRecordsButNotInTheirPreview(t *testing.T) {
	u := startUnattended(t)
	u.create("t", "- drop: age > duration('720h')", nil)
	u.produce("t", 5, 0, `{}`)
	u.clock.Add(int64(oneDay))
	u.settle("t", "")
	change := func(limit string) map[string]*string {
		return map[string]*string{"strandline.compaction.rules": new("- drop: age > duration('" + limit + "')")}
	}
	preview, err := u.node.Admin().PreviewConfigs(t.Context(), "t", change("720s"))
	if err != nil || len(preview.Compaction) != 1 || preview.Compaction[0].WouldFail == "" {
		t.Errorf("the preview of a mistaken limit is %+v: %v", preview, err)
	}
	u.must(u.node.Admin().AlterConfigs(t.Context(), "t", change("48h")))
	u.node = u.node.Restart()
	u.settle("t", "")
	u.clock.Add(int64(2 * oneDay))
	u.settle("t", "")
	if got := u.read("t"); len(got) != 0 {
		t.Errorf("%d records are left", len(got))
	}
}

func TestStartWithASlowClockDoesNotReleaseAMistakenRule(t *testing.T) {
	u := startUnattended(t)
	u.create("t", "- drop: age > duration('720s')", nil)
	u.produce("t", 5, oneDay, `{}`)
	u.clock.Add(int64(-2 * oneDay))
	u.node = u.node.Restart()
	u.settle("t", "")
	u.clock.Add(int64(3 * oneDay))
	u.node = u.node.Restart()
	u.settle("t", "more than 90%")
	if got := u.read("t"); len(got) != 5 {
		t.Errorf("%d records are left", len(got))
	}
}

func TestRecordsThatRulesCannotDecideAreOverdue(t *testing.T) {
	u := startUnattended(t)
	u.create("malformed", readmeRules, nil)
	u.produce("malformed", 2, 0, `{"email":`)
	u.create("costly", "- drop: value.a.exists(x, value.s + value.s == 'x')", nil)
	u.produce("costly", 2, 0, `{"s":"`+strings.Repeat("x", 100_000)+`","a":[0`+strings.Repeat(",0", 500)+`]}`)
	for range 2 { // the second pass must not skip them
		u.clock.Add(int64(oneDay))
		for _, topic := range []string{"malformed", "costly"} {
			await.Success(t, "a pass", func() error {
				if d := u.settle(topic, "2 of the records cannot be decoded or exceed").Deadline; d.NextPass.Before(u.now()) {
					return fmt.Errorf("%+v", d)
				}
				return nil
			})
		}
	}
}

func TestAgeLimitsOfADataSetShortenTheDeadline(t *testing.T) {
	u := startUnattended(t)
	_, err := u.node.Admin().PushDataSetValues(t.Context(), "ages", strings.NewReader("a\t720h\nb\t10h\n"), "")
	u.must(err)
	u.create("t", "- drop: age > duration(lookup(value.tenant))",
		map[string]string{"strandline.compaction.policy.dataset": "ages"})
	for _, want := range []time.Duration{15 * time.Minute, time.Hour} { // before and after the first pass
		u.clock.Add(int64(time.Hour))
		if got := u.settle("t", "").Deadline.WithinMillis; got != want.Milliseconds() {
			t.Fatalf("the deadline is %d ms, want %v", got, want)
		}
		u.produce("t", 1, 0, `{"tenant":"a"}`)
	}
}

func TestSlowClockDoesNotShortenProbation(t *testing.T) {
	u := startUnattended(t)
	u.create("t", readmeRules, nil)
	want := u.settle("t", "").ProbationEnd
	u.clock.Store(int64(-oneDay))
	u.node = u.node.Restart()
	u.settle("t", "")
	u.clock.Store(0)
	if got := u.settle("t", "").ProbationEnd; got.IsZero() || !got.Equal(want) {
		t.Errorf("probation ends at %v, want %v", got, want)
	}
}

func TestLostDiskRepeatsNeitherProbationNorThePercentageLimit(t *testing.T) {
	u := startUnattended(t)
	u.create("t", "- drop: age > duration('30d')", nil)
	u.produce("t", 5, 0, `{}`)
	u.clock.Add(int64(oneDay))
	u.settle("t", "")
	u.must(u.node.Admin().AlterConfigs(t.Context(), "t", map[string]*string{"strandline.legal.hold": new("true")}))
	u.clock.Add(int64(30 * oneDay))
	u.node = u.node.Rebuild()
	u.must(u.node.Admin().AlterConfigs(t.Context(), "t", map[string]*string{"strandline.legal.hold": nil}))
	if status := u.settle("t", ""); !status.ProbationEnd.IsZero() || len(u.read("t")) > 0 {
		t.Errorf("%d records are left: %+v", len(u.read("t")), status)
	}
}
