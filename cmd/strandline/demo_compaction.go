package main

// The steps of the demo that erase customers from a compacted topic, by a policy and on request.

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

const (
	demoTable      = "customers"
	demoCustomers  = 100
	demoVersions   = 5 // of each customer
	demoErased     = "42/"
	demoForgotten  = "7/address"
	demoEverywhere = "13/address"                   // is erased by key here, and by a field from the events
	demoTableEnd   = demoCustomers*demoVersions + 2 // with the records that follow the switch
)

// eraseCustomer uploads a compacted topic and then rewrites it with a compaction policy.
func (s *demoRun) eraseCustomer(ctx context.Context) error {
	const policy = "builtin:key-prefix"
	a := s.admin()
	_, err := a.CreateTopic(ctx, client.NewTopic{Name: demoTable, Configs: map[string]string{
		"file.delete.delay.ms": "0", "cleanup.policy": "compact",
		"strandline.compaction.policy": policy, "strandline.compaction.policy.config": fmt.Sprintf(`{"prefixes":[%q]}`, demoErased),
	}})
	if err != nil {
		return err
	}
	cl, err := s.kafka(kgo.DefaultProduceTopic(demoTable))
	if err != nil {
		return err
	}
	defer cl.Close()
	var records []*kgo.Record
	for i := range demoCustomers * demoVersions {
		records = append(records, kgo.KeyStringRecord(fmt.Sprintf("%d/address", i%demoCustomers), strconv.Itoa(1+i/demoCustomers)))
	}
	if err := cl.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	if err := a.Roll(ctx, demoTable, 0); err != nil {
		return err
	}
	pass, err := a.Compact(ctx, demoTable, 0)
	if err != nil {
		return err
	}
	s.report("the WebAssembly policy %s compacted the topic %s on disk and in the bucket, erasing keys %s*: %s", policy, demoTable, demoErased, countsText(pass.CompactionCounts))
	return nil
}

// eraseOnRequest switches the compacted topic, and erases a customer from both sides of the seal.
func (s *demoRun) eraseOnRequest(ctx context.Context) error {
	a := s.admin()
	st, err := a.Switch(ctx, demoTable, client.Switch{Action: client.SwitchStart})
	if err == nil {
		_, err = awaitSwitch(ctx, a, st, io.Discard)
	}
	if err != nil {
		return err
	}
	value := []byte(strconv.Itoa(demoVersions))
	moved, joined := client.Record{Key: []byte(demoForgotten), Value: value}, client.Record{Key: []byte("new/address"), Value: value}
	if _, err := a.ProduceTo(ctx, demoTable, 0, moved, joined); err != nil {
		return err
	}
	request, err := a.StartErase(ctx, demoTable, strings.NewReader(demoForgotten), client.EraseOptions{})
	if err == nil {
		request, err = awaitErase(ctx, a, request, io.Discard, 0)
	}
	if err != nil {
		return err
	}
	s.report("switched %s too, and erased the key %s from its segments and the write-ahead log: %s",
		demoTable, demoForgotten, erasedText(request))
	return nil
}

// checkErased verifies that the rebuilt topic has exactly the latest values of the other customers.
func (s *demoRun) checkErased(ctx context.Context) error {
	const want = demoCustomers - 2 // three are erased, and one has joined
	err := s.checkSurvivors(ctx, demoTable, demoTableEnd, want, func(r *kgo.Record) bool {
		key := string(r.Key)
		erased := strings.HasPrefix(key, demoErased) || key == demoForgotten || key == demoEverywhere
		return !erased && string(r.Value) == strconv.Itoa(demoVersions)
	})
	if err == nil {
		s.report("the topic %s has the latest value of %d keys, and no erased record came back", demoTable, want)
	}
	return err
}

// checkSurvivors reads a topic of one partition up to end. It must have want records, all of them expected.
func (s *demoRun) checkSurvivors(
	ctx context.Context, topic string, end int64, want int, expected func(*kgo.Record) bool,
) error {
	cl, err := s.kafka(kgo.ConsumeTopics(topic))
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	count := 0
	for next := int64(0); next < end; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("consume topic %s: %w", topic, err)
		}
		for r := range fetches.RecordsAll() {
			if !expected(r) {
				return fmt.Errorf("the rebuild restored a removed record or value at offset %d of topic %s", r.Offset, topic)
			}
			count, next = count+1, r.Offset+1
		}
	}
	if count != want {
		return fmt.Errorf("topic %s has %d records after the rebuild, expected %d", topic, count, want)
	}
	return nil
}
