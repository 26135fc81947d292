package simulation

// Recovery from the loss of a disk, the bucket or the database.

import (
	"context"
	"io"
	"iter"
	"sync/atomic"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestLastInSyncReplicaLosesItsDisk(t *testing.T) {
	twoNodes(t, nil, func(w *world, a, b *machine) {
		p, wal := w.createOn("t", nil, a, b), w.createOn("wal", settings{"diskless.enable": "true"}, a)
		values := numbered("v", 15)
		w.writeValues(p, values[:10]...)
		w.writeValues(wal, values[:10]...)
		w.awaitHealthy(p, wal)
		w.stopNodes(b)
		w.writeValues(p, numbered("lost", 10)...)
		w.crashNodes(a)
		w.wipeNodes(a)
		w.startNodes(b)
		w.wantValues(wal, values[:10]...) // any node can stand in for an object-first partition
		w.startNodes(a)
		w.awaitRow("the report of the loss", p, func(row control.Partition) bool { return row.Placement.DiskLost })
		w.rejected(a.admin().Reopen(w.ctx, "t", 0, false), "--unclean")
		w.must(a.admin().Reopen(w.ctx, "t", 0, true))
		w.awaitRow("the recovery", p, settledRow)
		w.awaitRow("the recovery", wal, settledRow)
		w.writeValues(p, values[10:]...)
		w.wantValues(p, values...)
	})
}

func TestFailoverWhileTheBucketIsDown(t *testing.T) {
	twoNodes(t, nil, func(w *world, a, b *machine) {
		p, values := w.createOn("t", nil, a, b), numbered("v", 20)
		w.writeValues(p, values[:10]...)
		w.awaitHealthy(p)
		w.bucketRefuses.Add(1)
		w.crashNodes(a)
		w.writeValues(p, values[10:]...)
		w.wantValues(p, values...)

		// The new controller takes over the journal and the cleanup.
		w.bucketRefuses.Add(-1)
		b.upload(p)
		w.must(b.admin().DeleteTopic(w.ctx, "t"))
		w.awaitEqual("the cleanup", func() any { return len(checked(w.database.Load().Dump(w.ctx))(w).Segments) }, 0)
		w.equal(len(a.glob("*-0")), 1)
		w.startNodes(a)
		w.equal(a.glob("*-0"), "[]")
	})
}

func TestInPlaceRebuildAfterAnUnpublishedElection(t *testing.T) {
	threeNodes(t, nil, func(w *world, a, b, c *machine) {
		p, stranded, values := w.createOn("t", nil, a, b), w.createOn("stranded", nil, c, b), numbered("v", 30)
		w.writeValues(p, values[:10]...)
		w.writeValues(stranded, values[:10]...)
		w.awaitHealthy(p, stranded)
		w.bucketRefuses.Add(1)
		w.crashNodes(a)
		w.writeValues(p, values[10:20]...)
		w.crashNodes(b, c)
		w.bucketRefuses.Add(-1)
		w.rebuild(true)
		w.startNodes(a) // the bucket names it as the leader
		w.startNodes(b)
		w.awaitRow("the recovery", p, settledRow)
		w.writeValues(p, values[20:]...)
		w.wantValues(p, values...)

		// Node c never returns.
		describe := func() admin.Partition { return checked(a.admin().Topic(w.ctx, "stranded"))(w).Detail[0] }
		w.rejected(a.admin().Reopen(w.ctx, "stranded", 0, false), "`strandline status`")
		w.equal(a.lastResort(), "strandline topic elect stranded/0 --unclean")
		before := describe()
		w.require(before.State == "offline" && before.Unreadable == "", "before the reopening: %+v", before)
		w.must(a.admin().Reopen(w.ctx, "stranded", 0, true))
		after := describe()
		w.require(after.State == "online" && after.LogEnd == 10 && after.Unreadable == "", "after it: %+v", after)
		w.wantValues(stranded, values[:10]...)
	})
}

func TestControllerAloneLosesTheBucket(t *testing.T) {
	var lost atomic.Bool
	directedAfter(t, func(w *world) {
		refusing := memory.New()
		refusing.Add(memory.Fault{Sticky: true})
		w.tune = defaults
		w.intercept = func(m *machine, deps *gateway.Deps) {
			if m.id == 1 {
				deps.Bucket = bucketClient{divertedBucket{w.bucket, refusing, &lost}, deps.Bucket.(bucketClient).p}
			}
		}
	}, func(w *world, a, b, c *machine) {
		w.shrinkToTwo(a, b, c)
		lost.Store(true)
		checked(b.adminWithin(patience).CreateTopic(w.ctx, admin.NewTopic{Name: "t"}))(w)
		w.require(checked(b.admin().Cluster(w.ctx))(w).Nodes[1].Controller, "%s is not the controller", b.name)
	})
}

// divertedBucket sends requests to another bucket while diverted is set.
type divertedBucket struct {
	remote.Bucket
	other    remote.Bucket
	diverted *atomic.Bool
}

func (b divertedBucket) target() remote.Bucket {
	if b.diverted.Load() {
		return b.other
	}
	return b.Bucket
}

func (b divertedBucket) Put(
	ctx context.Context, key string, body remote.Body, o remote.PutOptions,
) (remote.Object, error) {
	return b.target().Put(ctx, key, body, o)
}

func (b divertedBucket) Get(ctx context.Context, key string, r remote.Range) (io.ReadCloser, remote.Object, error) {
	return b.target().Get(ctx, key, r)
}

func (b divertedBucket) ReadAt(ctx context.Context, key string, dst []byte, off int64) (int, error) {
	return b.target().ReadAt(ctx, key, dst, off)
}

func (b divertedBucket) Stat(ctx context.Context, key string) (remote.Object, error) {
	return b.target().Stat(ctx, key)
}

func (b divertedBucket) List(ctx context.Context, o remote.ListOptions) iter.Seq2[remote.Object, error] {
	return b.target().List(ctx, o)
}

func (b divertedBucket) Delete(ctx context.Context, keys ...string) error {
	return b.target().Delete(ctx, keys...)
}
