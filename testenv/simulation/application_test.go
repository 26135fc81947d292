package simulation

// A client that retries as a Kafka library does, for scenarios that choose their own records.

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// application is an idempotent producer and a consumer of one partition from createOn. It finds the
// leader through Metadata, and ends the scenario on an error that clients do not retry.
type application struct {
	*producer
	via       *machine      // receives all records and fetches, as behind a load balancer; nil: the leader
	isolation int8          // 1: read_committed
	maxWait   time.Duration // of a fetch
}

// connect returns an application whose connections end with the run.
func (w *world) connect(p *partition) *application {
	return &application{producer: w.newProducer(p, "application"), maxWait: 200 * time.Millisecond}
}

func (a *application) through(m *machine) *application {
	a.via = m
	return a
}

// request repeats f with the node that serves the partition until it succeeds.
func (a *application) request(what string, f func(node int32) error) {
	a.w.retry(fmt.Sprint(what, " ", a.p), func() error {
		if a.via != nil {
			return f(a.via.id)
		}
		return a.atLeader(a.p, f)
	})
}

func keyed(key, value string) batch.Record {
	return batch.Record{Key: []byte(key), Value: []byte(value)}
}

func unkeyed(values []string) (records []batch.Record) {
	for _, v := range values {
		records = append(records, batch.Record{Value: []byte(v)})
	}
	return records
}

func valuesIn(records []batch.Record) (values []string) {
	for _, r := range records {
		values = append(values, string(r.Value))
	}
	return values
}

// nextBatch returns a request with acks=all that has the next sequence numbers.
func (a *application) nextBatch(records ...batch.Record) *kmsg.ProduceRequest {
	if a.producer.id < 0 {
		a.w.retry("InitProducerId", a.initialize)
	}
	for i := range records {
		records[i].Offset, records[i].Timestamp = tiers.Offset(i), time.Now().UnixMilli()
	}
	encoded, err := batch.Builder{ProducerID: a.producer.id, BaseSequence: a.sequence}.Build(records)
	a.w.must(err)
	a.sequence += int32(len(records))
	part := kmsg.ProduceRequestTopicPartition{Partition: a.p.index, Records: encoded}
	return &kmsg.ProduceRequest{Version: 9, Acks: acksAll, TimeoutMillis: 2000, Topics: []kmsg.ProduceRequestTopic{{
		Topic: a.p.topic.name, Partitions: []kmsg.ProduceRequestTopicPartition{part},
	}}}
}

// write sends one batch until it is acknowledged.
func (a *application) write(records ...batch.Record) {
	req := a.nextBatch(records...)
	a.request("a write to", func(node int32) error {
		resp, err := send[*kmsg.ProduceResponse](a.client, node, requestTimeout, req)
		if err != nil {
			return err
		}
		return a.judge("produce", resp.Topics[0].Partitions[0].ErrorCode)
	})
}

// writeValues writes one batch with a new application.
func (w *world) writeValues(p *partition, values ...string) { w.connect(p).write(unkeyed(values)...) }

// read fetches from an offset until it has at least n records, and returns all that it received.
func (a *application) read(from int64, n int) (records []batch.Record) {
	a.request("a read of", func(node int32) error {
		for len(records) < n {
			req := fetchRequest(a.p, from)
			req.Rack, req.IsolationLevel = a.rack, a.isolation
			req.MinBytes, req.MaxWaitMillis = 1, int32(a.maxWait.Milliseconds())
			resp, err := send[*kmsg.FetchResponse](a.client, node, a.maxWait+requestTimeout, req)
			if err == nil {
				err = a.judge("fetch", resp.ErrorCode)
			}
			if err != nil {
				return err
			}
			part := resp.Topics[0].Partitions[0]
			if err := a.judge("fetch", part.ErrorCode); err != nil {
				return err
			}
			if part.PreferredReadReplica >= 0 && part.PreferredReadReplica != node {
				node, a.leaders[a.p] = part.PreferredReadReplica, part.PreferredReadReplica
				continue
			}
			got, next, err := decode(part.RecordBatches, from)
			a.w.must(err)
			if next == from {
				return fmt.Errorf("%d of %d records, and none at offset %d", len(records), n, from)
			}
			for _, offset := range slices.Sorted(maps.Keys(got)) {
				if offset >= from {
					records = append(records, got[offset])
				}
			}
			from = next
		}
		return nil
	})
	return records
}

// offset returns the earliest or the latest offset.
func (a *application) offset(which int64) (offset int64) {
	a.request("ListOffsets of", func(node int32) error {
		resp, err := send[*kmsg.ListOffsetsResponse](a.client, node, requestTimeout, listOffsetsRequest(a.p, which))
		if err != nil {
			return err
		}
		offset = resp.Topics[0].Partitions[0].Offset
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	})
	return offset
}

// first returns the first record that a new consumer gets.
func (a *application) first() batch.Record { return a.read(a.offset(earliest), 1)[0] }
