package main

// The steps of the demo that apply rules to a topic of JSON events.

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

const (
	demoEvents     = "signups"
	demoEventCount = 100
	demoTestEvery  = 10 // the first of so many events is a test
	demoRules      = "- drop: value.test == true\n- redact: [email]\n"
)

func demoEvent(i int64, email string) string {
	return fmt.Sprintf(`{"id": %d, "test": %t, "email": %q}`, i, i%demoTestEvery == 0, email)
}

// applyRules drops the test events of an uncompacted topic, and redacts the addresses in the others.
func (s *demoRun) applyRules(ctx context.Context) error {
	a := s.admin()
	_, err := a.CreateTopic(ctx, client.NewTopic{Name: demoEvents, Configs: map[string]string{
		rulesSetting: demoRules, percentSetting: "100",
		"file.delete.delay.ms": "0", "strandline.compaction.policy.uncompacted": "true",
	}})
	if err != nil {
		return err
	}
	var records []client.Record
	for i := range int64(demoEventCount) {
		records = append(records, client.Record{Value: []byte(demoEvent(i, fmt.Sprintf("user%d@example.org", i)))})
	}
	if _, err := a.ProduceTo(ctx, demoEvents, 0, records...); err != nil {
		return err
	}
	run := newCompaction(a, demoEvents, []int32{0})
	run.now = true
	passes, err := run.run(ctx)
	if err != nil {
		return err
	}
	s.report("the rules `%s` rewrote the topic %s: %s", strings.ReplaceAll(strings.TrimSpace(demoRules), "\n", "` and `"),
		demoEvents, countsText(passes[0].CompactionCounts))
	return nil
}

// checkRules verifies that the rebuilt topic has exactly the records that the rules left.
func (s *demoRun) checkRules(ctx context.Context) error {
	cl, err := s.kafka(kgo.ConsumeTopics(demoEvents))
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	count := 0
	for next := int64(0); next < demoEventCount; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("consume topic %s: %w", demoEvents, err)
		}
		for r := range fetches.RecordsAll() {
			if r.Offset%demoTestEvery == 0 || string(r.Value) != demoEvent(r.Offset, "REDACTED") {
				return fmt.Errorf("the rebuild undid a rule at offset %d of topic %s", r.Offset, demoEvents)
			}
			count, next = count+1, r.Offset+1
		}
	}
	if want := demoEventCount - demoEventCount/demoTestEvery; count != want {
		return fmt.Errorf("topic %s has %d records after the rebuild, expected %d", demoEvents, count, want)
	}
	s.report("the topic %s has %d events, and no test event or address came back", demoEvents, count)
	return nil
}
