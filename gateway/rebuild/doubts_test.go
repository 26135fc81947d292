package rebuild_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
)

func TestSnapshotOfAReplacedNodeIsReported(t *testing.T) {
	c := newCluster(t)
	c.orders(1)
	c.start()
	if _, rep := c.mustRebuild(); !rep.Whole() {
		t.Fatalf("a restart counts as a second history: %+v", rep)
	}
	c.must(c.journal.Snapshot(t.Context()))
	if _, rep := c.mustRebuild(); rep.Whole() || len(rep.Journal.Ignored) != 1 {
		t.Fatalf("%+v", rep)
	}
}

func TestSegmentThatCouldFillAGapIsNotDeleted(t *testing.T) {
	c := newCluster(t)
	orders, lin := c.orders(1), tiers.Lineage{{Epoch: 0, Start: 0}}
	source, rewrite := c.copied(orders, 0, 0, 40, lin), c.copied(orders, 0, 0, 40, lin)
	c.copied(orders, 0, 40, 50, lin)
	fence := partition.Fence{Partition: source.Partition, Gen: source.Gen, Epoch: source.CopierEpoch}
	c.must(control.RegistryOf(c.store, c.session, nil).DeleteStarted(t.Context(), fence, source.ID))
	c.must(c.journal.Snapshot(t.Context()))
	c.must(c.bucket.Delete(t.Context(), remote.SegmentKey(rewrite), remote.MetaKey(rewrite)))
	st, rep := c.mustRebuild()
	queued := slices.ContainsFunc(st.Segments, func(s tiers.RemoteSegment) bool { return s.ID == source.ID })
	if queued || len(rep.Orphans) != 1 {
		t.Fatalf("%+v\n%+v", st.Segments, rep)
	}
}

func TestOnlyAFinishedUploadLeavesAGapAtTheEnd(t *testing.T) {
	for _, finished := range []bool{false, true} {
		c := newCluster(t)
		orders, lin := c.orders(1), tiers.Lineage{{Epoch: 0, Start: 0}}
		c.copied(orders, 0, 0, 40, lin)
		last, registry := c.segment(orders, 0, 40, 50, lin), control.RegistryOf(c.store, c.session, nil)
		fence := partition.Fence{Partition: last.Partition, Gen: last.Gen, Epoch: last.CopierEpoch}
		started := last
		started.MetaSize = 0
		c.must(registry.CopyStarted(t.Context(), fence, started))
		if finished {
			c.must(registry.CopyFinished(t.Context(), fence, last))
		}
		c.must(registry.DeleteStarted(t.Context(), fence, last.ID))
		c.must(c.journal.Snapshot(t.Context()))
		c.must(c.bucket.Delete(t.Context(), remote.MetaKey(last)))
		st, rep := c.mustRebuild()
		if rep.Whole() == finished || rep.Partitions[0].LogEnd != 40 {
			t.Errorf("finished %t: %+v", finished, rep)
		}
		if len(st.Segments) != 1 || len(rep.Orphans) != 1 {
			t.Errorf("finished %t: the only copy of the records must stay, and be named: %+v", finished, st.Segments)
		}
	}
}

func TestMissingModuleAndDataSetAreReported(t *testing.T) {
	c := newCluster(t)
	_, err := c.store.CreateTopic(t.Context(), c.session, control.NewTopic{
		Name: "t", Partitions: 1, Configs: map[string]string{
			"strandline.retention.policy":         "sha256:" + strings.Repeat("a", 64),
			"strandline.retention.policy.dataset": "tenants@2",
		},
	})
	c.must(err)
	c.must(c.journal.Snapshot(t.Context()))
	if _, rep := c.mustRebuild(); rep.Whole() || len(rep.MissingPolicies) != 2 {
		t.Fatalf("%+v", rep)
	}
}

func TestWALObjectsThatOutlastTheCommitLogAreInDoubt(t *testing.T) {
	for apart, want := range map[time.Duration]int{time.Second: 0, 5 * time.Minute: 1} {
		c := newCluster(t)
		for _, at := range []time.Time{clock(), clock().Add(apart)} {
			key := fmt.Sprintf("wal/data/%012x7%019d", at.UnixMilli(), 0)
			_, err := c.bucket.Put(t.Context(), key, remote.BytesBody([]byte("x")), remote.PutOptions{})
			c.must(err)
		}
		_, rep, err := c.rebuild(rebuild.Options{DryRun: true})
		if err != nil || rep.UncommittedObjects != 2 || len(rep.Doubts) != want {
			t.Errorf("%s apart: %+v, %v", apart, rep, err)
		}
	}
}

func TestSegmentThatWasUploadedAgainIsNoLoss(t *testing.T) {
	c := newCluster(t)
	orders, lin := c.orders(1), tiers.Lineage{{Epoch: 0, Start: 0}}
	lost := c.copied(orders, 0, 0, 40, lin)
	c.must(c.journal.Snapshot(t.Context()))
	c.must(c.bucket.Delete(t.Context(), remote.SegmentKey(lost), remote.MetaKey(lost)))
	c.copied(orders, 0, 0, 40, lin)
	if st, rep := c.mustRebuild(); !rep.Whole() || len(st.Segments) != 1 {
		t.Fatalf("%+v", rep)
	}
}
