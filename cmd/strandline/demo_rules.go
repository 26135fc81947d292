package main

// The steps of the demo that apply rules to a topic of JSON events, and erase from it by a field.

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

const (
	demoEvents     = "signups"
	demoEventCount = 100
	demoTestEvery  = 10 // the first of so many events is a test
	demoActive     = 20 // the customers that have events
	demoRules      = "- drop: value.test == true\n- redact: [email]\n"
)

func demoCustomerOf(event int64) string { return fmt.Sprintf("%d/address", event%demoActive) }

func demoEvent(i int64, email string) string {
	const form = `{"id": %d, "customer": %q, "test": %t, "email": %q}`
	return fmt.Sprintf(form, i, demoCustomerOf(i), i%demoTestEvery == 0, email)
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

// eraseEverywhere erases one customer from two topics: by key in the table, and by a field in the events.
func (s *demoRun) eraseEverywhere(ctx context.Context) error {
	a := s.admin()
	receipt, err := a.EraseTopics(ctx, strings.NewReader(demoEverywhere), client.EraseTopicsOptions{
		Targets: []client.EraseTarget{{Topic: demoTable}, {Topic: demoEvents, Field: "customer"}},
	})
	if err == nil {
		receipt, err = awaitReceipt(ctx, a, receipt, io.Discard, 0)
	}
	if err != nil {
		return err
	}
	var counts []string
	for _, t := range receipt.Topics {
		counts = append(counts, fmt.Sprintf("%s of %s by %s", erasedText(t), t.Topic, t.By))
	}
	s.report("one request erased a customer everywhere: %s", strings.Join(counts, " and "))
	return nil
}

// checkRules verifies that the rebuilt topic has exactly the records that the rules and the erasure left.
func (s *demoRun) checkRules(ctx context.Context) error {
	const want = demoEventCount - demoEventCount/demoTestEvery - demoEventCount/demoActive
	err := s.checkSurvivors(ctx, demoEvents, demoEventCount, want, func(r *kgo.Record) bool {
		removed := r.Offset%demoTestEvery == 0 || demoCustomerOf(r.Offset) == demoEverywhere
		return !removed && string(r.Value) == demoEvent(r.Offset, "REDACTED")
	})
	if err == nil {
		s.report("the topic %s has %d events, and no test event, address or erased customer came back", demoEvents, want)
	}
	return err
}
