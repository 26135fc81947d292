package simulation

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// producer writes to one partition with idempotence and acks=all. It repeats a batch until it is
// acknowledged, and starts afresh with other keys after a permitted loss.
type producer struct {
	*client
	p    *partition
	name string

	id       int64 // -1: not assigned yet
	sequence int32

	before  view // at the first attempt of the pending batch
	pending []*record

	timeoutMillis int32 // of a produce request; 0 means 2 s
}

func (w *world) newProducer(p *partition, name string) *producer {
	return &producer{client: w.newClient(), p: p, name: name, id: -1}
}

func (pr *producer) step() {
	now := pr.p.view()
	if now.era != pr.before.era {
		pr.id, pr.sequence, pr.pending, pr.before = -1, 0, nil, now
	}
	if pr.id < 0 && pr.initialize() != nil {
		return
	}
	if pr.pending == nil {
		pr.before = now
		for range 1 + pr.dice.below(5) {
			pr.pending = append(pr.pending, pr.newRecord())
		}
	}
	if pr.produce() != nil {
		return
	}
	if pr.dice.oneIn(10) { // as if the response had been lost
		pr.w.saw("acknowledged batch sent again")
		return
	}
	pr.sequence, pr.pending = pr.sequence+int32(len(pr.pending)), nil
}

func (pr *producer) initialize() error {
	req := &kmsg.InitProducerIDRequest{Version: 4, ProducerID: -1, ProducerEpoch: -1}
	resp, err := send[*kmsg.InitProducerIDResponse](pr.client, pr.anyNode(), time.Second, req)
	if err == nil {
		err = pr.judge("InitProducerId", resp.ErrorCode)
	}
	if err == nil {
		pr.id = resp.ProducerID
	}
	return err
}

// newRecord uses a window of keys that moves on, so that keys are updated and then left alone.
func (pr *producer) newRecord() *record {
	d := pr.dice
	key := fmt.Sprintf("%s.%d.%d", pr.name, pr.before.era, int64(pr.sequence)/8+d.below(5))
	if d.oneIn(8) {
		key = erasedPrefix + key
	}
	return pr.p.newRecord(pr.before, key, d.oneIn(5))
}

func (pr *producer) arrivesBy(t time.Time) {
	pr.p.locked(func() {
		for _, r := range pr.pending {
			r.arrivedBy = t
		}
	})
}

func (pr *producer) produce() error {
	var records []batch.Record
	for i, r := range pr.pending {
		records = append(records, batch.Record{
			Offset: tiers.Offset(i), Timestamp: r.sentAt.UnixMilli(), Key: []byte(r.key), Value: r.value,
			Headers: []batch.RecordHeader{{Key: "id", Value: []byte(strconv.Itoa(r.id))}},
		})
	}
	encoded, err := batch.Builder{ProducerID: pr.id, BaseSequence: pr.sequence}.Build(records)
	if err != nil {
		panic(err)
	}
	timeout := cmp.Or(pr.timeoutMillis, 2000)
	req := &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: timeout, Topics: []kmsg.ProduceRequestTopic{{
		Topic:      pr.p.topic.name,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: pr.p.index, Records: encoded}},
	}}}
	return pr.atLeader(pr.p, func(node int32) error {
		if pr.p.topic.objectFirst() && pr.dice.oneIn(4) {
			node = pr.anyNode() // any node accepts these writes
		}
		pr.p.locked(func() { pr.p.writers[node] = true })
		earlier := pr.pending[0].arrivedBy
		pr.arrivesBy(time.Now().Add(patience))
		resp, err := send[*kmsg.ProduceResponse](pr.client, node, requestTimeout, req)
		if err != nil {
			return err
		}
		pr.arrivesBy(slices.MaxFunc([]time.Time{earlier, time.Now()}, time.Time.Compare))
		result, what := resp.Topics[0].Partitions[0], fmt.Sprintf("produce to %s on node %d", pr.p, node)
		if result.ErrorCode == 0 {
			pr.p.acknowledged(pr.before, pr.pending, result.BaseOffset)
			return nil
		}
		pr.p.check(pr.before, func() { _ = pr.judge(what, result.ErrorCode) }) // a loss may break the sequence
		return kerr.ErrorForCode(result.ErrorCode)
	})
}
