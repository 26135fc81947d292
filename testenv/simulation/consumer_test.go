package simulation

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers/batch"
)

// Timestamps of ListOffsets.
const (
	latest   = -1
	earliest = -2
)

// listOffset returns the log start offset or the log end, after the checker has seen it.
func (c *client) listOffset(p *partition, which int64) (offset int64, err error) {
	part := kmsg.ListOffsetsRequestTopicPartition{Partition: p.index, CurrentLeaderEpoch: -1, Timestamp: which}
	req := &kmsg.ListOffsetsRequest{Version: 6, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{
		Topic: p.topic.name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{part},
	}}}
	err = c.atLeader(p, func(node int32) error {
		before := p.view()
		resp, err := send[*kmsg.ListOffsetsResponse](c, node, requestTimeout, req)
		if err != nil {
			return err
		}
		result := resp.Topics[0].Partitions[0]
		if err := c.judge(fmt.Sprintf("ListOffsets of %s on node %d", p, node), result.ErrorCode); err != nil {
			return err
		}
		if offset = result.Offset; which == earliest {
			p.startsAt(before, offset)
		} else {
			p.endsAt(before, offset)
		}
		return nil
	})
	return offset, err
}

// fetch reads from an offset and returns the position after the response. If the offset is out of
// range, that is the log start offset.
func (c *client) fetch(p *partition, from int64, maxBytes int32, wait time.Duration) (next int64, err error) {
	part := kmsg.NewFetchRequestTopicPartition()
	part.Partition, part.FetchOffset, part.PartitionMaxBytes = p.index, from, maxBytes
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MinBytes, req.MaxWaitMillis, req.SessionEpoch = 12, 1, int32(wait.Milliseconds()), -1
	req.Rack = c.rack
	req.Topics = []kmsg.FetchRequestTopic{{Topic: p.topic.name, Partitions: []kmsg.FetchRequestTopicPartition{part}}}
	before, next := p.view(), from
	err = c.atLeader(p, func(node int32) error {
		resp, err := send[*kmsg.FetchResponse](c, node, requestTimeout, req)
		if err != nil {
			return err
		}
		what := fmt.Sprintf("fetch of %s at offset %d on node %d", p, from, node)
		if err := c.judge(what, resp.ErrorCode); err != nil {
			return err
		}
		result := resp.Topics[0].Partitions[0]
		if err := c.judge(what, result.ErrorCode, kerr.OffsetOutOfRange); err != nil {
			return err
		}
		if follower := result.PreferredReadReplica; follower >= 0 {
			if c.leaders[p] = follower; c.w.machines[follower-1].rack() != c.rack {
				c.w.fail("%s: a consumer in rack %q was sent to node %d", what, c.rack, follower)
			}
		}
		got, end, err := decode(result.RecordBatches, from)
		if err != nil || end > from && end > result.HighWatermark {
			c.w.fail("%s: batches up to %d, high watermark %d, error %v", what, end, result.HighWatermark, err)
		}
		p.fetched(before, from, end, got)
		if next = end; end > from && c.id+c.rack != "" {
			c.countNearbyRead(p, node)
		}
		return nil
	})
	if errors.Is(err, kerr.OffsetOutOfRange) {
		start, err := c.listOffset(p, earliest)
		if err != nil {
			return from, err
		}
		p.outOfRange(before, from, start)
		return start, nil
	}
	return next, err
}

func (c *client) countNearbyRead(p *partition, node int32) {
	if c.w.single() {
		return
	}
	switch _, row := c.w.row(p); {
	case int32(row.Leader) == node:
	case c.rack != "":
		c.w.saw("records fetched from a follower")
	default:
		c.w.saw("records fetched in the hinted zone")
	}
}

// decode returns the records of a fetch response by offset, and the offset after its last batch.
func decode(batches []byte, from int64) (got map[int64]batch.Record, next int64, err error) {
	got, next = map[int64]batch.Record{}, from
	decoder := batch.NewDecoder(1 << 20)
	for b, err := range batch.Split(batches) {
		switch {
		case err != nil:
			return got, next, err
		case !batch.VerifyCRC(b.Bytes):
			return got, next, fmt.Errorf("the batch at offset %d has a wrong checksum", b.BaseOffset)
		case next > from && int64(b.BaseOffset) < next:
			return got, next, fmt.Errorf("the batch at offset %d overlaps the one before it", b.BaseOffset)
		case b.Control() && b.ProducerID == -1: // stands in for a removed record, so the checker sees a skipped offset
			next = max(next, int64(b.Next()))
			continue
		}
		err = decoder.Records(b.Bytes, func(r batch.Record) bool {
			r.Key, r.Value = bytes.Clone(r.Key), bytes.Clone(r.Value)
			r.Headers = append([]batch.RecordHeader(nil), r.Headers...)
			for i := range r.Headers {
				r.Headers[i].Value = bytes.Clone(r.Headers[i].Value)
			}
			got[int64(r.Offset)] = r
			return true
		})
		if err != nil {
			return got, next, err
		}
		next = max(next, int64(b.Next()))
	}
	return got, next, nil
}

// tail returns the step of a consumer that follows the end of a partition.
func (c *client) tail(p *partition) func() {
	var position int64
	return func() { position, _ = c.fetch(p, position, 1<<20, 2*time.Second) }
}

// browse asks for the bounds of a partition, and reads a little at any offset.
func (c *client) browse(p *partition) {
	if c.dice.oneIn(8) {
		c.inZone()
	}
	_, _ = c.listOffset(p, pick(c.dice, []int64{earliest, latest}))
	_, _ = c.fetch(p, c.dice.below(p.view().end+1), int32(1+c.dice.below(4096)), time.Second)
}

// readAll reads a partition from its start to its known end, so that the checker sees every offset.
func (c *client) readAll(p *partition) {
	position, end := int64(-1), p.view().end
	c.w.eventually("reading all of "+p.String(), func() (err error) {
		if position < 0 {
			start, err := c.listOffset(p, earliest)
			if err != nil {
				return err
			}
			position = start
		}
		for position < end {
			from := position
			if position, err = c.fetch(p, from, 1<<20, time.Second); err != nil {
				return err
			}
			if position <= from {
				return fmt.Errorf("a fetch at offset %d returned nothing, although the log ends at %d", from, end)
			}
		}
		_, err = c.listOffset(p, latest)
		return err
	})
}
