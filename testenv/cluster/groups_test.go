package cluster

import (
	"context"
	"slices"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// reading is what the members of a group have read.
type reading struct {
	mu   sync.Mutex
	seen []string
}

// read consumes as a member until ctx ends, and commits after each poll.
func (r *reading) read(ctx context.Context, client *kgo.Client) {
	for {
		fs := client.PollFetches(ctx)
		if ctx.Err() != nil || fs.IsClientClosed() {
			return
		}
		if fs.Empty() {
			continue
		}
		// A member keeps its partitions when the coordinator moves, so it must repeat a failed commit.
		for client.CommitUncommittedOffsets(ctx) != nil {
			if ctx.Err() != nil {
				return
			}
		}
		r.mu.Lock()
		fs.EachRecord(func(rec *kgo.Record) { r.seen = append(r.seen, string(rec.Value)) })
		r.mu.Unlock()
	}
}

// has reports whether everything was read.
func (r *reading) has(want []string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !slices.ContainsFunc(want, func(v string) bool { return !slices.Contains(r.seen, v) })
}

// TestGroupOutlivesItsCoordinator: two members consume while the node that coordinates
// them dies, and then the next one stops. They find the third by themselves and go on.
func TestGroupOutlivesItsCoordinator(t *testing.T) {
	c := Start(t, Options{Lag: waitTimeout}) // a slow follower must remain electable
	c.CreateTopic("r", 2, nil)
	want := numbered("record", 30)
	ctx, cancel := context.WithCancel(t.Context())
	var r reading
	var members sync.WaitGroup
	defer members.Wait()
	defer cancel()
	for range 2 {
		client := c.Client(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("r"), kgo.DisableAutoCommit(), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
		members.Go(func() { r.read(ctx, client) })
	}
	holder := func() tiers.NodeID {
		slots, err := c.store.Slots(t.Context())
		c.must(err)
		id := slots[control.SlotOf("g")].Holder
		return id
	}
	committed := func() (sum int) {
		offsets, err := c.store.Offsets(t.Context(), "g")
		c.must(err)
		for _, o := range offsets {
			sum += int(o.Offset)
		}
		return sum
	}
	var had []tiers.NodeID
	for i, end := range []func(tiers.NodeID){c.Crash, c.Stop, nil} {
		c.produce(kgo.AllISRAcks(), want[10*i:10*i+10]...)
		c.await("the members to read on", func() bool { return r.has(want[:10*i+10]) })
		c.await("the commit of every record", func() bool { return committed() == 10*i+10 })
		c.await("another coordinator", func() bool { return c.running(holder()) != nil && !slices.Contains(had, holder()) })
		if had = append(had, holder()); end != nil {
			end(had[i])
			for p := range int32(2) {
				c.Elect("r", p, c.anyNode().ID)
			}
		}
	}
}
