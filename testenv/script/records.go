package script

import (
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// history returns the partition's current history, or the last known one if the node is down.
func (w *World) history(tp tiers.TopicPartition) history {
	if n := w.machine.node; n != nil {
		w.ledger.setTopics(n.Broker().Catalog().Topics())
	}
	return w.ledger.historyOf(tp)
}

// producer is an idempotent producer and its next sequence number.
type producer struct {
	id  int64 // -1: none
	seq int64
}

// produce appends one batch per record and returns the assigned offsets.
func (w *World) produce(tp tiers.TopicPartition, count int64, p producer) string {
	var got offsets
	for range count {
		h := w.history(tp)
		value := w.ledger.next(h)
		if p.id >= 0 { // a retry must have the same value
			value = fmt.Sprintf("record %d of producer %d", p.seq, p.id)
		}
		w.ledger.sending(h, value)
		at, err := w.produceOne(tp, value, p)
		p.seq++
		if err != nil {
			return got.and(errorText(err))
		}
		w.ledger.acknowledged(h, at, value)
		got.add(at)
	}
	return got.String()
}

func (w *World) produceOne(tp tiers.TopicPartition, value string, p producer) (tiers.Offset, error) {
	b, err := batch.Builder{ProducerID: p.id, BaseSequence: int32(p.seq)}.Build([]batch.Record{{Timestamp: time.Now().UnixMilli(), Value: []byte(value)}})
	if err != nil {
		return tiers.NoOffset, err
	}
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, 30_000
	rt, rp := kmsg.NewProduceRequestTopic(), kmsg.NewProduceRequestTopicPartition()
	rp.Partition, rp.Records = tp.Partition, b
	rt.Topic, rt.Partitions = tp.Topic, append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	resp, err := roundTrip[*kmsg.ProduceResponse](w, 9, req)
	if err != nil {
		return tiers.NoOffset, err
	}
	got := resp.Topics[0].Partitions[0]
	return tiers.Offset(got.BaseOffset), errorForCode(got.ErrorCode)
}

// fetching holds the parameters of a fetch request.
type fetching struct {
	parts   []reading
	current tiers.LeaderEpoch // current leader epoch
	last    tiers.LeaderEpoch // last fetched epoch
	wait    time.Duration
	least   int32 // fetch.min.bytes
}

// reading is a partition with its fetch offset.
type reading struct {
	tp   tiers.TopicPartition
	from tiers.Offset
}

// read returns a fetch request for one partition.
func read(tp tiers.TopicPartition, from tiers.Offset) fetching {
	return fetching{parts: []reading{{tp, from}}, current: tiers.NoEpoch, last: tiers.NoEpoch, least: 1}
}

// fetch sends a fetch request and returns the offsets that it received.
func (w *World) fetch(f fetching) string {
	got, err := w.fetchAll(f)
	if err != nil {
		return errorText(err)
	}
	var out []string
	for i, p := range got {
		text := p.String()
		if len(got) > 1 {
			text = fmt.Sprintf("%s/%d %s", f.parts[i].tp.Topic, f.parts[i].tp.Partition, text)
		}
		out = append(out, text)
	}
	return strings.Join(out, ", ")
}

// fetched is the fetch result of one partition.
type fetched struct {
	offsets

	err error
}

func (p fetched) String() string {
	if p.err != nil {
		return p.and(errorText(p.err))
	}
	return p.offsets.String()
}

func (w *World) fetchAll(f fetching) ([]fetched, error) {
	req := kmsg.NewPtrFetchRequest()
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.SessionEpoch = int32(f.wait.Milliseconds()), f.least, 1<<20, -1
	if f.wait == 0 {
		req.MinBytes = 0
	}
	for _, r := range f.parts {
		rt, rp := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
		rp.Partition, rp.FetchOffset, rp.PartitionMaxBytes = r.tp.Partition, int64(r.from), 1<<20
		rp.CurrentLeaderEpoch, rp.LastFetchedEpoch = int32(f.current), int32(f.last)
		rt.Topic, rt.Partitions = r.tp.Topic, append(rt.Partitions, rp)
		req.Topics = append(req.Topics, rt)
	}
	resp, err := roundTrip[*kmsg.FetchResponse](w, 12, req)
	if err != nil {
		return nil, err
	}
	var out []fetched
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			got, err := w.checkRecords(tiers.TopicPartition{Topic: t.Topic, Partition: p.Partition}, p.RecordBatches)
			switch {
			case err != nil:
			case p.ErrorCode != 0:
				err = errorForCode(p.ErrorCode)
			case p.DivergingEpoch.EndOffset >= 0:
				err = fmt.Errorf("diverges: epoch %d ends at %d", p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset)
			}
			out = append(out, fetched{got, err})
		}
	}
	return out, nil
}

// fetchOne is fetchAll for one partition.
func (w *World) fetchOne(f fetching) (offsets, error) {
	got, err := w.fetchAll(f)
	if err != nil {
		return offsets{}, err
	}
	return got[0].offsets, got[0].err
}

// checkRecords checks the records of a response against the ledger and returns their offsets.
func (w *World) checkRecords(tp tiers.TopicPartition, records []byte) (got offsets, err error) {
	h, d := w.history(tp), batch.NewDecoder(0)
	for len(records) > 0 && err == nil {
		var head batch.Header
		if head, err = batch.Parse(records); err != nil {
			break
		}
		err = d.Records(records, func(r batch.Record) bool {
			w.ledger.read(h, r.Offset, string(r.Value))
			got.add(r.Offset)
			return true
		})
		records, got.epoch = records[head.Size():], head.LeaderEpoch
	}
	return got, err
}

// offsets are written as ranges: 0..4 7.
type offsets struct {
	ranges [][2]tiers.Offset
	epoch  tiers.LeaderEpoch // of the last one
}

func (o *offsets) add(at tiers.Offset) {
	if n := len(o.ranges); n > 0 && o.ranges[n-1][1]+1 == at {
		o.ranges[n-1][1] = at
		return
	}
	o.ranges = append(o.ranges, [2]tiers.Offset{at, at})
}

func (o offsets) String() string {
	if len(o.ranges) == 0 {
		return "none"
	}
	var out []string
	for _, r := range o.ranges {
		if r[0] == r[1] {
			out = append(out, fmt.Sprint(r[0]))
		} else {
			out = append(out, fmt.Sprintf("%d..%d", r[0], r[1]))
		}
	}
	return strings.Join(out, " ")
}

// and formats the offsets, if any, followed by the failure.
func (o offsets) and(failure string) string {
	if len(o.ranges) == 0 {
		return failure
	}
	return o.String() + ", then " + failure
}
