package main

// The check that a list of text can match a topic's keys at all, for a cluster that cannot search
// because a node runs an earlier release.

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

// checkTextKeys fails if a topic whose keys are compared has only binary ones, as Confluent's serializers and
// those for integers write them. No line could match there, and a match in another topic would hide that.
func (s *eraseSelection) checkTextKeys(ctx context.Context, result eraseResult) error {
	if !s.format.checksReadings() {
		return nil
	}
	var binary []string
	for _, t := range result.topics() {
		byKey := t.By == nil || t.By.Key && len(t.By.Fields)+len(t.By.Headers) == 0
		if byKey && !t.Searched && s.hasBinaryKeys(ctx, t) {
			binary = append(binary, t.Topic)
		}
	}
	if len(binary) == 0 {
		return nil
	}
	return fmt.Errorf("the keys of %s begin with a zero byte, like a schema ID or an integer, so the list of text "+
		"does not match them; compare a field with TOPIC:field=PATH, give the keys' bytes with --key-encoding, "+
		"or pass --literal if the keys are right", strings.Join(binary, ", "))
}

// hasBinaryKeys examines the newest records of one partition. It reports false if they cannot be read.
func (s *eraseSelection) hasBinaryKeys(ctx context.Context, t client.Erase) bool {
	const partitions, records, size = 8, 20, 64 << 10
	for _, p := range t.Partitions[:min(len(t.Partitions), partitions)] {
		page, err := s.client().Poll(ctx, t.Topic, p.Partition, client.Poll{Strategy: "last", Count: records, MaxBytes: size})
		keyed := slices.DeleteFunc(page.Records, func(r client.Record) bool { return len(r.Key) == 0 })
		if err != nil || len(keyed) > 0 {
			return err == nil && !slices.ContainsFunc(keyed, func(r client.Record) bool { return r.Key[0] != 0 })
		}
	}
	return false
}
