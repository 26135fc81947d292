package simulation

// Scenarios put the simulated cluster through one chosen sequence of faults.

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers/batch"
)

// scenario runs play on a healthy cluster with the given topics, and then reads the records that the
// checker knows, such as those of startProducers.
func scenario(t *testing.T, topics []*topic, play func(w *world)) {
	t.Helper()
	scenarioWith(t, nil, topics, play)
}

// scenarioWith is scenario for nodes with other settings.
func scenarioWith(t *testing.T, tune func(*gateway.Config), topics []*topic, play func(w *world)) {
	t.Helper()
	scenarioFrom(t, 0, tune, topics, play)
}

// upgradedSeed selects a cluster that begins at format level 1.
const upgradedSeed = 4

// scenarioFrom is scenarioWith for the cluster that a seed selects.
func scenarioFrom(t *testing.T, seed uint64, tune func(*gateway.Config), topics []*topic, play func(w *world)) {
	t.Helper()
	scenarioAfter(t, seed, func(w *world) { w.tune = tune }, topics, play)
}

// scenarioAfter is scenarioFrom for a world that prepare changes before its nodes start.
func scenarioAfter(t *testing.T, seed uint64, prepare func(w *world), topics []*topic, play func(w *world)) {
	t.Helper()
	build := func(ctx context.Context) *world { return newWorld(ctx, seed) }
	runWorld(t, t.Name(), build, func(w *world) {
		prepare(w)
		w.start()
		for _, kind := range topics {
			w.create(kind)
		}
		if w.ctx.Err() == nil {
			var playing sync.WaitGroup
			playing.Go(func() { play(w) }) // a failed step ends this goroutine
			playing.Wait()
			w.readAll()
		}
	})
}

// startProducers writes to every partition until the end, and waits for the first records.
func (w *world) startProducers() {
	for _, p := range w.partitions {
		w.repeat(time.Second, w.newProducer(p, "only").step)
	}
	w.awaitService("the first records", w.partitions)
}

// awaitRow waits until ok holds for a partition's row.
func (w *world) awaitRow(what string, p *partition, ok func(control.Partition) bool) {
	w.eventually(what, func() error {
		if _, row := w.row(p); !ok(row) {
			return fmt.Errorf("%s has the row %+v", p, row)
		}
		return nil
	})
}

func (w *world) leaderOf(p *partition) *machine {
	_, row := w.row(p)
	return w.machines[max(row.Leader, 1)-1]
}

// produceTo sends one record, which the checker does not know, to partition 0 of a topic on m.
func (w *world) produceTo(m *machine, topic string, acks int16) error {
	records, _ := batch.Builder{ProducerID: -1}.Build([]batch.Record{{Timestamp: time.Now().UnixMilli()}})
	c := w.newClient()
	defer c.close()
	resp, err := send[*kmsg.ProduceResponse](c, m.id, requestTimeout, &kmsg.ProduceRequest{
		Version: 9, Acks: acks, TimeoutMillis: 2000,
		Topics: []kmsg.ProduceRequestTopic{{
			Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: records}},
		}},
	})
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// latestOn returns the high watermark of partition 0 of topic t on m.
func (w *world) latestOn(m *machine) (int64, error) {
	c := w.newClient()
	defer c.close()
	resp, err := send[*kmsg.ListOffsetsResponse](c, m.id, requestTimeout, &kmsg.ListOffsetsRequest{
		Version: 6, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{
			Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: -1, CurrentLeaderEpoch: -1}},
		}},
	})
	if err != nil {
		return 0, err
	}
	result := resp.Topics[0].Partitions[0]
	return result.Offset, kerr.ErrorForCode(result.ErrorCode)
}

// awaitLatest waits until m reports the given high watermark for partition 0 of topic t.
func (w *world) awaitLatest(m *machine, want int64) {
	w.eventually("the latest offset", func() error {
		got, err := w.latestOn(m)
		if err == nil && got != want {
			w.fail("%s reports the latest offset %d, want %d", m.name, got, want)
		}
		return err
	})
}
