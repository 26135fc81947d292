package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/partition"
)

// numbered are n values with a name.
func numbered(name string, n int) (out []string) {
	for i := range n {
		out = append(out, fmt.Sprint(name, " ", i))
	}
	return out
}

// lose has node 3 lead a log whose last ten records, which were acknowledged and read,
// only nodes 1 and 2 have.
func lose(t *testing.T) (c *Cluster, consumer *kgo.Client) {
	t.Helper()
	c = Start(t, Options{Lag: waitTimeout}) // node 3 must get the first ten records, however slow it is
	c.CreateTopic("r", 1, nil)
	c.produce(kgo.AllISRAcks(), numbered("kept", 10)...)
	c.Stop(3)
	c.Elect("r", 0, 1)
	c.produce(kgo.AllISRAcks(), numbered("lost", 10)...)
	consumer = c.Client(kgo.ConsumeTopics("r"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	for n := 0; n < 20; {
		fs := consumer.PollFetches(t.Context())
		c.must(fs.Err())
		n += fs.NumRecords()
	}
	c.Crash(1)
	c.Crash(2)
	c.Start(3)
	c.ElectUnclean("r", 0, 3)
	return c, consumer
}

// TestUncleanElectionIsReportedToConsumers: a consumer that has read lost records learns the truncation
// offset and continues there. It gets no more old records, and skips none of the new ones, which
// have the same offsets.
func TestUncleanElectionIsReportedToConsumers(t *testing.T) {
	c, consumer := lose(t)
	c.produce(kgo.AllISRAcks(), numbered("new", 15)...)
	var loss *kgo.ErrDataLoss
	got := map[int64]string{}
	for len(got) < 15 {
		fs := consumer.PollFetches(t.Context())
		fs.EachError(func(_ string, _ int32, err error) {
			if !errors.As(err, &loss) {
				t.Fatal(err)
			}
		})
		fs.EachRecord(func(r *kgo.Record) { got[r.Offset] = string(r.Value) })
	}
	if loss == nil || loss.ConsumedTo != 20 || loss.ResetTo != 10 {
		t.Errorf("the consumer got: %v", loss)
	}
	want := map[int64]string{}
	for i, v := range numbered("new", 15) {
		want[int64(10+i)] = v
	}
	if !maps.Equal(got, want) {
		t.Errorf("it reads %v, want %v", got, want)
	}
	c.Start(1)
	c.Start(2)
	c.AwaitInSync("r", 0, 1, 2, 3)
	for _, leader := range []tiers.NodeID{1, 2} {
		c.Elect("r", 0, leader)
		for o, v := range c.read(25) {
			if o >= 10 && v != want[o] || o < 10 && v != fmt.Sprint("kept ", o) {
				t.Errorf("node %d has %q at %d", leader, v, o)
			}
		}
	}
}

// TestConsumerSendsLastFetchedEpoch (KIP-595): a fetch with the epoch of its last record gets the offset at
// which the logs diverge. A fetch with an old current leader epoch must refresh its metadata first.
func TestConsumerSendsLastFetchedEpoch(t *testing.T) {
	c, _ := lose(t)
	asker := c.Client(kgo.SeedBrokers(c.machines[3].address)) // the only one that runs
	_, o := c.Leader("r", 0)
	epoch := int32(o.Identity().Epoch)
	fetch := func(current, fetched int32, offset int64) kmsg.FetchResponseTopicPartition {
		t.Helper()
		req := kmsg.NewPtrFetchRequest()
		req.MaxWaitMillis, req.MaxBytes, req.SessionEpoch = 100, 1<<20, -1
		topic, p := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
		topic.Topic, topic.TopicID = "r", o.Identity().ID.Topic
		p.CurrentLeaderEpoch, p.LastFetchedEpoch, p.FetchOffset, p.PartitionMaxBytes = current, fetched, offset, 1<<20
		topic.Partitions = append(topic.Partitions, p)
		req.Topics = append(req.Topics, topic)
		resp, err := asker.Broker(3).Request(t.Context(), req)
		c.must(err)
		return resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]
	}
	lost := epoch - 1 // in which the lost records were written
	if got := fetch(epoch, lost, 20); got.DivergingEpoch.EndOffset != 10 || got.ErrorCode != 0 || len(got.RecordBatches) > 0 {
		t.Errorf("at the old end: %+v", got)
	}
	if got := fetch(lost, lost, 20); got.ErrorCode != 74 || got.CurrentLeader.LeaderEpoch != epoch || got.CurrentLeader.LeaderID != 3 {
		t.Errorf("with the old leader epoch: %+v", got)
	}
	if got := fetch(epoch+1, lost, 20); got.ErrorCode != 75 {
		t.Errorf("with a leader epoch to come: %+v", got)
	}
	if got := fetch(epoch, -1, 20); got.ErrorCode != 1 {
		t.Errorf("without any word of its own, behind the end: %+v", got)
	}
}

// TestUploadsSurviveAnUncleanElection: the new leader lacks what the
// bucket has. It goes on behind that, nothing is copied twice or left out, and once all
// disks are lost the bucket has the whole log.
func TestUploadsSurviveAnUncleanElection(t *testing.T) {
	c := Start(t, Options{Settings: map[string]string{"segment.bytes": "2000"}})
	c.CreateTopic("r", 1, nil)
	want := append(numbered("early", 60), numbered("copied", 40)...)
	c.produce(kgo.AllISRAcks(), want[:60]...)
	c.Stop(3)
	c.Elect("r", 0, 1)
	c.produce(kgo.AllISRAcks(), want[60:]...)
	c.copied(100)
	c.Crash(1)
	c.Crash(2)
	c.Start(3)
	c.ElectUnclean("r", 0, 3)
	want = append(want, numbered("late", 100)...)
	c.produce(kgo.AllISRAcks(), want[100:]...)
	c.copied(200)
	c.Stop(3)
	c.Wipe(3)
	c.Start(3)
	if got := c.read(200); len(got) != 200 {
		t.Errorf("%d records", len(got))
	} else {
		for o, v := range got {
			if v != want[o] {
				t.Errorf("offset %d has %q, want %q", o, v, want[o])
			}
		}
	}
}

// copied closes the active segment and waits until the bucket has everything.
func (c *Cluster) copied(end tiers.Offset) {
	c.t.Helper()
	_, o := c.Leader("r", 0)
	c.must(o.Roll(c.t.Context()))
	c.await("the bucket to have everything", func() bool { return o.View().RemoteEnd == end })
}

// TestLeaderThatSleptAcknowledgesNothing: the old leader has missed the election. It has no
// followers, so its acks=all writes are not acknowledged, and are truncated when it resumes.
func TestLeaderThatSleptAcknowledgesNothing(t *testing.T) {
	c := Start(t, Options{Lag: 300 * time.Millisecond})
	c.CreateTopic("r", 1, nil)
	c.produce(kgo.AllISRAcks(), "a")
	old, o := c.Leader("r", 0)
	c.AwaitInSync("r", 0, 1, 2, 3)
	c.Pause(old.ID)
	c.Elect("r", 0, 2)
	b, err := batch.Builder{ProducerID: -1}.Build([]batch.Record{{Timestamp: time.Now().UnixMilli(), Value: []byte("x")}})
	c.must(err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second) // it would like to go on alone by then
	defer cancel()
	if res, err := o.Append(ctx, partition.AppendRequest{Batch: b, All: true}); tiers.KindOf(err) != tiers.ReplicasTimedOut {
		t.Errorf("acknowledged at %+v, %v", res, err)
	}
	c.produce(kgo.AllISRAcks(), "b")
	c.Resume(old.ID)
	c.AwaitInSync("r", 0, 1, 2, 3)
	c.Elect("r", 0, old.ID)
	if got := c.read(2); len(got) != 2 || got[0] != "a" || got[1] != "b" {
		t.Errorf("the log is %v", got)
	}
}
