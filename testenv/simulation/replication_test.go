package simulation

// Acknowledgements, in-sync replicas and uploads while followers and leaders change.

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	owner "github.com/strandline-io/strandline/tiers/partition"
)

// Only acks=all waits for all in-sync replicas, and it is rejected with fewer than min.insync.replicas.
func TestAcks(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", settings{"min.insync.replicas": "3"}, a, b, c)
		write := func(acks int16) error {
			_, err := w.produceOn(a, p, acks, "x")
			return err
		}
		w.must(write(acksAll))
		resume := pause(w, c)
		w.must(write(acksLeader))
		w.equal(write(acksAll), kerr.RequestTimedOut)
		resume()
		w.must(write(acksAll))
		w.stopNodes(c)
		w.awaitInSync(p, a, b)
		w.awaitLeader(p)
		w.must(write(acksLeader))
		w.equal(write(acksAll), kerr.NotEnoughReplicas)
	})
}

// The preferred replica leads again, with all records, after a client requests the election from any node.
func TestTheFirstReplicaLeadsAgain(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, a, b, c)
		w.elect(p, c)
		w.produce(p, "x")
		w.must(b.broker().Refresh(w.ctx))
		request := &kmsg.ElectLeadersRequest{Version: 2, TimeoutMillis: 10_000}
		elected := ask[*kmsg.ElectLeadersResponse](b, request).Topics[0].Partitions
		w.require(len(elected) == 1 && elected[0].ErrorCode == 0, "the response is %+v", elected)
		w.equal(p.row().Leader, a.id)
		w.equal(w.awaitLeader(p).View().LogEnd, 1)
	})
}

// lagging lets leaders drop followers after lag. The lease outlasts the scenario, so the controller does not.
func lagging(lag time.Duration) func(*world) {
	return func(w *world) {
		w.tune = func(c *gateway.Config) {
			manual(c)
			c.Cluster.ReplicaLag, c.Cluster.Lease = lag, time.Minute
		}
	}
}

// The old leader has missed the election. It has no followers, so its acks=all writes are not
// acknowledged, and are truncated when it resumes.
func TestLeaderThatSleptAcknowledgesNothing(t *testing.T) {
	directedAfter(t, lagging(300*time.Millisecond), func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, a, b, c)
		w.produce(p, "a")
		old := w.awaitLeader(p)
		w.awaitInSync(p, a, b, c)
		resume := pause(w, a)
		w.elect(p, b)
		ctx, cancel := context.WithTimeout(w.ctx, time.Second) // long enough for it to try to drop its followers
		defer cancel()
		result, err := old.Append(ctx, owner.AppendRequest{Batch: batchOf("x"), All: true})
		w.require(tiers.KindOf(err) == tiers.ReplicasTimedOut, "the old leader returned %+v, %v", result, err)
		w.produce(p, "b")
		resume()
		w.awaitInSync(p, a, b, c)
		w.elect(p, a)
		w.wantValues(p, "a", "b")
	})
}

func TestReplicaEventsAreLogged(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.createOn("t", nil, a, b)
		w.produce(p, "a")
		w.stopNodes(b)
		w.awaitInSync(p, a)
		stray := broker.PartitionDir(b.config().DataDir, p.id()) + "/h1/00000000000000000000.truncated.stray"
		w.must(fsys.WriteFileAtomic(b.currentDisk(), stray, []byte("saved"), 0o600))
		w.startNodes(b)
		for _, text := range []string{"files=1 bytes=5", "in_sync=[1, 2]"} {
			w.await("a log line with "+text, func() bool { return w.log.tail(1, text) != "" })
		}
	})
}

// lateFinish calls around instead of finishing a copy.
type lateFinish struct {
	*model.Store
	around func(seg tiers.RemoteSegment, finish func() error) error
}

func (s lateFinish) CopyFinished(ctx context.Context, f owner.Fence, seg tiers.RemoteSegment) error {
	return s.around(seg, func() error { return s.Store.CopyFinished(context.WithoutCancel(ctx), f, seg) })
}

// The first leader has put a segment into the bucket when it is replaced, and the second uploads the
// same offsets in another segment. Only the second segment remains, and it has every record.
func TestCopiesOfTwoLeaders(t *testing.T) {
	var (
		held     atomic.Pointer[tiers.RemoteSegment]
		released atomic.Bool
		result   atomic.Pointer[error]
	)
	holdFirstCopy := func(m *machine, d *gateway.Deps) {
		d.Store = lateFinish{d.Store.(*model.Store), func(seg tiers.RemoteSegment, finish func() error) error {
			if !held.CompareAndSwap(nil, &seg) {
				return finish()
			}
			for !released.Load() && m.w.sleep(10*time.Millisecond) {
			}
			err := finish()
			result.Store(&err)
			return err
		}}
	}
	directedAfter(t, intercepting(holdFirstCopy), func(w *world, a, b, c *machine) {
		p, values := w.createOn("t", nil, a, b, c), numbered("record", 20)
		w.produce(p, values[:10]...)
		w.must(w.awaitLeader(p).Roll(w.ctx))
		w.await("the first copy", func() bool { return held.Load() != nil })
		w.equal([]tiers.Offset{held.Load().Base, held.Load().End}, "[0 10]")
		w.elect(p, b)
		w.produce(p, values[10:]...)
		w.uploadAll(p, 20)
		released.Store(true)
		w.await("the end of the first copy", func() bool { return result.Load() != nil })
		w.equal(tiers.KindOf(*result.Load()), tiers.StaleFence)
		w.await("one segment to remain", func() bool {
			rows := p.remoteSegments()
			return len(rows) == 1 && rows[0].State == tiers.CopyFinished && rows[0].Base == 0 && rows[0].End == 20 &&
				len(w.bucket.Keys("topics/")) == 2
		})
		w.replaceDisks(p, a, b, c)
		w.wantValues(p, values...)
	})
}

func (p *partition) remoteSegments() []tiers.RemoteSegment {
	segments, err := p.w.database.Load().Segments(p.w.ctx, p.id(), p.row().Gen)
	p.w.must(err)
	return segments
}

// replaceDisks restarts all running replicas of p with empty disks, and accepts the loss.
func (w *world) replaceDisks(p *partition, replicas ...*machine) {
	w.stopNodes(replicas...)
	w.wipeNodes(replicas...)
	w.startNodes(replicas...)
	w.retry("accepting the loss", func() error { return replicas[0].admin().Reopen(w.ctx, p.topic.name, p.index, true) })
}
