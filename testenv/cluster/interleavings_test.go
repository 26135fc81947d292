package cluster

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/replica"
	"github.com/strandline-io/strandline/tiers"
)

// TestTVT9ReplicaWithoutRecordsProvesNothing: a replica that sends no last fetched epoch is not in
// sync, whatever log end it reports. One that sends an epoch is.
func TestTVT9ReplicaWithoutRecordsProvesNothing(t *testing.T) {
	c := Start(t, Options{Lag: time.Minute})
	c.CreateTopic("r", 1, nil)
	c.produce(kgo.AllISRAcks(), "a", "b")
	c.Stop(2)
	c.Stop(3)
	c.Elect("r", 0, 1)
	c.AwaitInSync("r", 0, 1)
	epoch := tiers.LeaderEpoch(0) // of both records
	c.replicaFetch(2, 2, tiers.NoEpoch)
	c.replicaFetch(3, 2, epoch)
	c.AwaitInSync("r", 0, 1, 3)
}

// produce writes records to topic r, one after the other, and wants each to be
// acknowledged.
func (c *Cluster) produce(acks kgo.Acks, values ...string) {
	c.t.Helper()
	opts := []kgo.Opt{kgo.DefaultProduceTopic("r"), kgo.RequiredAcks(acks)}
	if acks != kgo.AllISRAcks() {
		opts = append(opts, kgo.DisableIdempotentWrite()) // else a record that is sent again is there once
	}
	client := c.Client(opts...)
	for _, v := range values {
		c.must(client.ProduceSync(c.t.Context(), kgo.StringRecord(v)).FirstErr())
	}
}

// tap is a replica's connection to its leader, where a test listens.
type tap struct {
	replica.Leader
	fetch func(ctx context.Context, next func() ([]replica.Answer, error)) ([]replica.Answer, error)
}

func (l tap) Fetch(ctx context.Context, fs []replica.Fetch, wait time.Duration) ([]replica.Answer, error) {
	return l.fetch(ctx, func() ([]replica.Answer, error) { return l.Leader.Fetch(ctx, fs, wait) })
}

// I5: a leader instructs a replica to truncate. Before the response arrives, the replica is elected
// with its whole log, and must keep it.
func TestI5LateWordOfAnOldLeader(t *testing.T) {
	var deaf atomic.Bool // node 3 hears nothing of node 1
	responded, late := make(chan struct{}), make(chan struct{})
	c := Start(t, Options{Lag: time.Minute, Between: func(from, to tiers.NodeID, l replica.Leader) replica.Leader {
		switch {
		case from == 3 && to == 1:
			return tap{l, func(ctx context.Context, next func() ([]replica.Answer, error)) ([]replica.Answer, error) {
				out, err := next()
				if !deaf.Load() {
					return out, err
				}
				<-ctx.Done()
				return nil, ctx.Err()
			}}
		case from == 2 && to == 3:
			return tap{l, func(_ context.Context, next func() ([]replica.Answer, error)) ([]replica.Answer, error) {
				out, err := next()
				if err == nil && out[0].Diverging != nil {
					close(responded)
					<-late
				}
				return out, err
			}}
		}
		return l
	}})
	c.CreateTopic("r", 1, nil)
	c.produce(kgo.AllISRAcks(), "a", "b")
	deaf.Store(true)
	c.produce(kgo.LeaderAck(), "x")
	c.await("node 2 to have x", func() bool { return c.log(2) == "{0:0} [0,3)" })
	c.Crash(1)
	c.Elect("r", 0, 3) // which has all that was promised, and not x
	<-responded
	c.Elect("r", 0, 2)
	c.Leader("r", 0)
	close(late)
	c.produce(kgo.AllISRAcks(), "y")
	if got := c.read(4); got[2] != "x" || got[3] != "y" {
		t.Errorf("the log is %v", got)
	}
}

// I6: a replica's fetch is waiting for records when the leader is replaced. The fetch fails at once
// and does not count as progress.
func TestI6WaitingFetchSeesTheLeaderChange(t *testing.T) {
	c := Start(t, Options{Lag: time.Minute})
	c.CreateTopic("r", 1, nil)
	c.produce(kgo.AllISRAcks(), "a")
	c.Stop(2)
	l, o := c.follower(2)
	defer l.Close()
	type reply struct {
		a   []replica.Answer
		err error
	}
	got := make(chan reply, 1)
	go func() {
		a, err := l.Fetch(t.Context(), at(o, 1, 0), 20*time.Second)
		got <- reply{a, err}
	}()
	select {
	case r := <-got:
		t.Fatalf("it did not wait: %+v", r)
	case <-time.After(50 * time.Millisecond):
	}
	c.Elect("r", 0, 3)
	select {
	case r := <-got:
		if r.err != nil || tiers.KindOf(r.a[0].Err) != tiers.FencedLeaderEpoch {
			t.Errorf("got %+v", r)
		}
	case <-time.After(10 * time.Second):
		t.Error("it still waits")
	}
}
