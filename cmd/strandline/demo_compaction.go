package main

// The steps of the demo that erase one customer from a compacted topic.

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

const (
	demoTable     = "customers"
	demoCustomers = 100
	demoVersions  = 5 // of each customer
	demoErased    = "42/"
)

// eraseCustomer uploads a compacted topic and then rewrites it with a compaction policy.
func (s *demoRun) eraseCustomer(ctx context.Context) error {
	const policy = "builtin:key-prefix"
	a := s.admin()
	_, err := a.CreateTopic(ctx, client.NewTopic{Name: demoTable, Configs: map[string]string{
		"cleanup.policy": "compact", "strandline.compaction.policy": policy, "strandline.compaction.policy.config": fmt.Sprintf(`{"prefixes":[%q]}`, demoErased),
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

// checkErased verifies that the rebuilt topic has exactly the latest values of the other customers.
func (s *demoRun) checkErased(ctx context.Context) error {
	cl, err := s.kafka(kgo.ConsumeTopics(demoTable))
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	count := 0
	for next := int64(0); next < demoCustomers*demoVersions; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("consume topic %s: %w", demoTable, err)
		}
		for r := range fetches.RecordsAll() {
			if strings.HasPrefix(string(r.Key), demoErased) || string(r.Value) != strconv.Itoa(demoVersions) {
				return fmt.Errorf("the rebuild restored a record that compaction had removed, at offset %d of topic %s", r.Offset, demoTable)
			}
			count, next = count+1, r.Offset+1
		}
	}
	if count != demoCustomers-1 {
		return fmt.Errorf("topic %s has %d records after the rebuild, expected %d", demoTable, count, demoCustomers-1)
	}
	s.report("the topic %s has the latest value of %d keys, and no erased record came back", demoTable, count)
	return nil
}
