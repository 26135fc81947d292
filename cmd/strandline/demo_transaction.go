package main

// The steps of the demo that commit and abort transactions on an object-first topic.

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

const (
	demoLedger   = "transfers"
	demoAccounts = 2 // one partition each
)

// transfer writes to every partition in a transaction that aborts, and then in one that commits.
func (s *demoRun) transfer(ctx context.Context) error {
	_, err := s.admin().CreateTopic(ctx, client.NewTopic{
		Name: demoLedger, Partitions: new(int32(demoAccounts)), Configs: map[string]string{"diskless.enable": "true"},
	})
	if err != nil {
		return err
	}
	cl, err := s.kafka(kgo.TransactionalID("demo"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	defer cl.Close()
	for _, outcome := range []string{"aborted", "committed"} {
		var records []*kgo.Record
		for account := range int32(demoAccounts) {
			records = append(records, &kgo.Record{Topic: demoLedger, Partition: account, Value: []byte(outcome)})
		}
		if err = cl.BeginTransaction(); err == nil {
			err = cl.ProduceSync(ctx, records...).FirstErr()
		}
		if err == nil {
			err = cl.EndTransaction(ctx, outcome == "committed")
		}
		if err != nil {
			return fmt.Errorf("write a transaction to topic %s: %w", demoLedger, err)
		}
	}
	s.report("aborted one transaction and committed another, across %d partitions of the object-first topic %s",
		demoAccounts, demoLedger)
	return nil
}

// checkTransfer verifies that the rebuilt topic shows the committed transaction only.
func (s *demoRun) checkTransfer(ctx context.Context) error {
	cl, err := s.kafka(kgo.ConsumeTopics(demoLedger), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for count := 0; count < demoAccounts; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("consume topic %s: %w", demoLedger, err)
		}
		for r := range fetches.RecordsAll() {
			if count++; string(r.Value) != "committed" {
				return fmt.Errorf("the rebuild exposed an aborted record, at offset %d of topic %s", r.Offset, demoLedger)
			}
		}
	}
	s.report("the topic %s has all of the committed transaction and nothing of the aborted one", demoLedger)
	return nil
}
