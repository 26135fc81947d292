package simulation

// Rules on a topic of JSON values, which the checker does not know.

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/internal/secrets"
)

const (
	ruledTopic   = "ruled"
	ruledRecords = 30
	testRules    = "- drop: value.deleted\n- redact: [email]\n"
)

// ruledValue returns the value of the nth record before and after the rules. "" means dropped.
func ruledValue(n int) (before, after string) {
	switch n % 3 {
	case 0:
		return fmt.Sprintf(`{"email":"private-%d","deleted":true}`, n), ""
	case 1:
		return fmt.Sprintf(`{"email":"private-%d","n":%[1]d}`, n), fmt.Sprintf(`{"email":"REDACTED","n":%d}`, n)
	}
	malformed := fmt.Sprintf(`{"deleted":true,"n":%d`, n)
	return malformed, malformed
}

func (w *world) createRuled(extra settings) error {
	configs := settings{
		"strandline.compaction.policy.uncompacted": "true", "strandline.compaction.policy.probation.ms": "20000",
		"retention.ms": "-1", "file.delete.delay.ms": "0", "strandline.upload.max.age.ms": "3000",
	}
	maps.Copy(configs, extra)
	request := admin.NewTopic{Name: ruledTopic, Replication: new(int16(nodes)), Configs: configs}
	_, err := w.admin().CreateTopic(w.ctx, request)
	return err
}

func (w *world) writeRuled(from, end int) {
	for n := from; n < end; n += 5 {
		var records []admin.Record
		for i := range 5 {
			value, _ := ruledValue(n + i)
			records = append(records, admin.Record{Value: []byte(value)})
		}
		if _, err := w.admin().ProduceTo(w.ctx, ruledTopic, 0, records...); err != nil {
			w.fail("produce: %w", err)
		}
		w.sleep(time.Second)
	}
}

// checkRuled fails unless the topic has the first count records, with or without the rules applied.
func (w *world) checkRuled(count int, applied bool) error {
	var got, want []string
	for n := range count {
		value, after := ruledValue(n)
		if applied {
			value = after
		}
		if value != "" {
			want = append(want, fmt.Sprint(n, value))
		}
	}
	polled, err := w.admin().Poll(w.ctx, ruledTopic, 0, admin.Poll{Strategy: "first"})
	for _, r := range polled.Records {
		got = append(got, fmt.Sprint(r.Offset, string(r.Value)))
	}
	if err == nil && !slices.Equal(got, want) {
		err = fmt.Errorf("read %q, want %q", got, want)
	}
	return err
}

// wantRuled is checkRuled for a state that must hold at the first successful read.
func (w *world) wantRuled(when string, count int, applied bool) {
	w.eventually(when, func() error {
		_, err := w.admin().Poll(w.ctx, ruledTopic, 0, admin.Poll{Strategy: "last", Count: 1})
		return err
	})
	if err := w.checkRuled(count, applied); err != nil {
		w.fail("%s: %w", when, err)
	}
}

func TestRulesOutlastAFailoverAndARebuild(t *testing.T) {
	for _, objectFirst := range []string{"false", "true"} {
		t.Run("diskless="+objectFirst, func(t *testing.T) {
			// The cluster begins at format level 1, and the rules raise it.
			scenarioFrom(t, upgradedSeed, nil, nil, func(w *world) { playRules(w, objectFirst) })
		})
	}
}

func (w *world) wantFormatLevel(want int) {
	if level, err := w.database.Load().FormatLevel(w.ctx); err != nil || int(level) != want {
		w.fail("the format level is %d, want %d: %v", level, want, err)
	}
}

func playRules(w *world, objectFirst string) {
	if err := w.createRuled(settings{"diskless.enable": objectFirst}); err != nil {
		w.fail("create the topic: %w", err)
		return
	}
	w.writeRuled(0, ruledRecords/2)
	w.wantFormatLevel(2)
	changes := map[string]*string{"strandline.compaction.rules": new(testRules)}
	if err := w.admin().AlterConfigs(w.ctx, ruledTopic, changes); err != nil {
		w.fail("activate the rules: %w", err)
	}
	w.wantFormatLevel(3)
	w.sleep(15 * time.Second)
	w.wantRuled("on probation", ruledRecords/2, false)
	w.eventually("a background pass", func() error { return w.checkRuled(ruledRecords/2, true) })

	w.writeRuled(ruledRecords/2, ruledRecords)
	leader := w.leaderOf(&partition{topic: &topic{name: ruledTopic}})
	restart := crash(emptyDisk)(w, leader)
	w.eventually("a pass on the next leader", func() error {
		a := w.machines[leader.id%nodes].admin()
		if err := a.Roll(w.ctx, ruledTopic, 0); err != nil {
			return err
		}
		pass, err := a.Compact(w.ctx, ruledTopic, 0)
		if err == nil && (pass.End != ruledRecords || pass.RuleReport.Undecoded != ruledRecords/3) {
			err = fmt.Errorf("%+v, %+v", pass, pass.RuleReport)
		}
		return err
	})
	restart()
	w.eventually("the restart", w.checkHealth)
	w.wantRuled("after the failover", ruledRecords, true)
	w.eventually("the deletion of the old objects", func() error {
		if found := secrets.InBucket(w.bucket, []byte("private-")); len(found) > 0 {
			return fmt.Errorf("removed values remain in %v", found)
		}
		return nil
	})

	loseDatabase(false)(w, nil)()
	w.eventually("the start after the rebuild", w.checkHealth)
	w.wantRuled("after the rebuild", ruledRecords, true)
	p, err := w.admin().TopicPolicy(w.ctx, ruledTopic)
	if err != nil || p.Compaction == nil || p.Compaction.Rules != testRules {
		w.fail("the rebuilt topic has the policy %+v: %v", p.Compaction, err)
	}
}

func TestNextLeaderKeepsTheDeadlineWithoutAnotherProbation(t *testing.T) {
	for _, objectFirst := range []string{"false", "true"} {
		t.Run("diskless="+objectFirst, func(t *testing.T) {
			scenarioFrom(t, upgradedSeed, nil, nil, func(w *world) { playDeadline(w, objectFirst) })
		})
	}
}

func playDeadline(w *world, objectFirst string) {
	err := w.createRuled(settings{ // only the deadline rolls a segment or starts a pass
		"diskless.enable": objectFirst, "strandline.compaction.rules": testRules,
		"strandline.upload.max.age.ms": "900000", "min.cleanable.dirty.ratio": "1",
	})
	if err != nil {
		w.fail("create the topic: %w", err)
		return
	}
	w.sleep(40 * time.Second)
	w.writeRuled(0, ruledRecords)
	leader, crashed := w.leaderOf(&partition{topic: &topic{name: ruledTopic}}), time.Now()
	restart := crash(emptyDisk)(w, leader)
	w.eventually("a pass on the next leader", func() error {
		status, err := w.machines[leader.id%nodes].admin().Compaction(w.ctx, ruledTopic, 0)
		if !status.ProbationEnd.IsZero() {
			w.fail("the next leader is on probation until %v", status.ProbationEnd)
		}
		if err == nil && (status.Deadline == nil || status.Deadline.AppliedUntil.Before(crashed)) {
			err = fmt.Errorf("%+v, %+v", status, status.Deadline)
		}
		return err
	})
	restart()
	w.eventually("the restart", w.checkHealth)
	w.wantRuled("after the failover", ruledRecords, true)
}
