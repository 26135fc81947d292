package simulation

// Nodes that start while the bucket is unreachable or full.

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/eviction"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestClusterRestartsNodeByNodeDuringABucketOutage(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		classic := w.createOn("classic", nil, a, b, c)
		direct := w.createOn("direct", settings{"diskless.enable": "true"}, a, b, c)
		w.produce(classic, "before")
		w.produce(direct, "before")
		purged := w.createOn("purged", nil, a, b, c)
		w.produce(purged, "still served")
		w.bucketRefuses.Add(1)
		// The bucket lacks this change, so no node may serve it yet.
		_, err := w.database.Load().Purge(w.ctx, w.sessionOf(a), purged.id().Topic, map[int32]tiers.HistoryGen{0: 2})
		w.must(err)
		for _, m := range w.machines {
			w.stopNodes(m)
			w.startNodes(m)
			served, _ := m.broker().Catalog().Topic("purged")
			w.equal(served.Partitions[0].Gen, 1)
			w.awaitInSync(classic, a, b, c)
			w.produce(classic, m.name)
		}
		epoch := classic.row().Epoch
		w.bucketRefuses.Add(-1)
		w.sleep(2 * lease)
		w.require(classic.row().Epoch == epoch, "the end of the outage moved a leader")
		w.uploadAll(classic, 4)
		w.produce(direct, "after")
		w.wantValues(classic, "before", a.name, b.name, c.name)
		w.wantValues(direct, "before", "after")
	})
}

func TestRestartedClusterFreesSpaceInAFullBucketButEvictsNothing(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		kept, old := w.createOn("kept", nil, a, b, c), w.createOn("old", nil, a)
		for _, p := range []*partition{kept, old} {
			w.produce(p, "uploaded")
			w.uploadAll(p, 1)
		}
		w.bucket.Add(memory.Fault{Ops: memory.OpPut, Sticky: true, Err: remote.ErrFull})
		for _, m := range w.machines {
			w.stopNodes(m)
			w.startNodes(m)
			w.awaitInSync(kept, a, b, c)
		}
		w.await("freed space", func() bool {
			freed, err := a.broker().DeleteTopicToFreeSpace(w.ctx, old.id().Topic)
			return err == nil && freed.Bytes > 0
		})
		evict := func() bool {
			leader := w.awaitLeader(kept)
			// A follower has not rolled, and may lead by now. The View shows the result of both calls.
			_ = leader.Roll(w.ctx)
			_ = leader.FreeSpace(w.ctx, eviction.Step{EvictEnd: 1, Retry: true})
			w.sleep(lease)
			return leader.View().LocalLogStart > 0
		}
		w.require(!evict(), "a segment was evicted before the bucket had passed its probe")
		w.bucket.Clear()
		w.await("the eviction", evict)
		w.wantValues(kept, "uploaded")
	})
}

// startBeside starts m's node outside its supervisor, which would count an exit as a violation.
func (w *world) startBeside(m *machine, b remote.Bucket) (*gateway.Node, error) {
	p, disk := m.newCommand()
	return gateway.Start(w.ctx, m.config(), gateway.Deps{
		FS: disk, Bucket: bucketClient{b, p}, Bind: p.host.Listen, Dial: p.host.Dial, Log: p.logger(p),
		Store: w.database.Load().Through(p.transact),
	})
}

func TestNodeThatStartedWithoutTheBucketExitsIfItIsAnother(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, a, b, c)
		w.produce(p, "kept")
		w.stopNodes(a)
		other := memory.New()
		other.Add(memory.Fault{Sticky: true, Err: remote.ErrUnavailable})
		node, err := w.startBeside(a, other)
		w.must(err)
		w.awaitInSync(p, a, b, c)
		other.Clear()
		select {
		case err = <-node.LeaseLost():
		case <-w.ctx.Done():
		}
		w.require(tiers.KindOf(err) == tiers.StaleFence, "the node ended with %v", err)
		_ = node.Stop(context.WithoutCancel(w.ctx)) // it has lost its membership
		foreign := func(key string) bool { return !strings.HasPrefix(key, remote.SelfTestPrefix) }
		w.require(!slices.ContainsFunc(other.Keys(""), foreign), "the node wrote %q", other.Keys(""))
		w.startNodes(a)
	})
}

// A node that has not checked the bucket itself is no evidence that the bucket is up to date.
func TestNodesThatStartedWithoutTheBucketDoNotVouchForAnOlderOne(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		older := w.bucket.Clone()
		w.createOn("t", nil, a, b)
		w.stopNodes(a, b)
		older.Add(memory.Fault{Sticky: true, Err: remote.ErrUnavailable})
		w.bucketRefuses.Add(1)
		nodes := []*gateway.Node{checked(w.startBeside(a, older))(w), checked(w.startBeside(b, older))(w)}
		w.stopNodes(c)
		older.Clear()
		w.bucketRefuses.Add(-1)
		for _, node := range nodes {
			select {
			case err := <-node.LeaseLost():
				w.require(strings.Contains(err.Error(), "the bucket is older"), "the node ended with %v", err)
			case <-time.After(patience):
				w.fail("a node uses the older bucket")
			}
			_ = node.Stop(context.WithoutCancel(w.ctx)) // it has lost its membership
		}
		w.startNodes(a, b, c)
	})
}

func TestFirstNodeDoesNotStartWithoutTheBucket(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		w.stopNodes(a, b, c)
		w.bucketRefuses.Add(1)
		_, err := w.startBeside(a, w.bucket)
		w.require(tiers.KindOf(err) == tiers.RemoteUnavailable, "the start returned %v", err)
		w.bucketRefuses.Add(-1)
		w.startNodes(a, b, c)
	})
}

func TestFirstNodeWaitsForAStoreThatStartsWithIt(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		w.stopNodes(a, b, c)
		starting := w.bucket.Clone()
		starting.Add(memory.Fault{Sticky: true, Err: remote.ErrUnavailable})
		defer time.AfterFunc(25*time.Second, starting.Clear).Stop()
		p, disk := a.newCommand()
		node, err := gateway.Start(w.ctx, a.config(), gateway.Deps{
			FS: disk, Bucket: bucketClient{starting, p}, Bind: p.host.Listen, Dial: p.host.Dial, Log: p.logger(p),
			Store: w.database.Load().Through(p.transact), StoreWait: 30 * time.Second,
		})
		w.must(err)
		w.must(node.Stop(w.ctx))
	})
}
