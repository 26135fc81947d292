package rebuild_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestOnlyAnUploadAfterTheSnapshotOverrulesItsSegments(t *testing.T) {
	first := tiers.Lineage{{Epoch: 0, Start: 0}}
	for name, want := range map[string]struct {
		secondEpochAt tiers.Offset
		secondStart   tiers.Offset
		laterSnapshot bool
		inPlace       bool
		end           tiers.Offset
		orphans       int
	}{
		"take-over":                     {40, 0, true, false, 50, 2},
		"take-over of a trimmed log":    {40, 60, true, false, 50, 2},
		"return to the other directory": {40, 0, true, true, 70, 0},
		"unclean election":              {40, 0, false, false, 70, 0},
		"restored objects":              {50, 0, true, false, 70, 0},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			orders := c.orders(1)
			c.copied(orders, 0, 0, 40, first)
			c.copied(orders, 0, 40, 50, first)
			c.start()
			second := tiers.Lineage{first[0], {Epoch: 1, Start: want.secondEpochAt}}
			c.segment(c.row(), 0, want.secondEpochAt, 60, second)
			c.segment(c.row(), 0, 60, 70, second.TruncateStart(want.secondStart))
			if want.laterSnapshot {
				c.start()
			} else { // only a change has the next leader epoch
				session, err := c.store.OpenSession(t.Context(), 1)
				c.must(err)
				changed, err := c.store.SetConfigs(t.Context(), session, orders.ID, 0, map[string]string{"retention.ms": "-1"})
				c.must(err)
				c.must(c.journal.Publish(t.Context(), changed.Rev))
			}
			_, rep, err := c.rebuild(rebuild.Options{InPlace: want.inPlace})
			c.must(err)
			if rep.Partitions[0].LogEnd != want.end || len(rep.Orphans) != want.orphans {
				t.Errorf("got %+v with the orphans %+v, want %+v", rep.Partitions[0], rep.Orphans, want)
			}
		})
	}
}

// The first and the last leader have the same log. The one between them has the only copy of its start, so its
// segment keeps a row, and the upload that overrules it is lost.
func TestHistoryThatALostDuplicateDecidedOutlastsTheRebuild(t *testing.T) {
	c, restored := newCluster(t), tiers.Lineage{{Epoch: 0, Start: 0}}
	source := c.copied(c.orders(1), 0, 10, 20, restored)
	c.start()
	c.copied(c.row(), 0, 0, 15, tiers.Lineage{restored[0], {Epoch: 1, Start: 10}})
	c.start()
	lost := c.copied(c.row(), 0, 10, 20, restored)
	c.must(c.journal.Snapshot(t.Context()))
	c.must(c.bucket.Delete(t.Context(), remote.SegmentKey(lost), remote.MetaKey(lost)))
	records, _ := c.bucket.Bytes(remote.SegmentKey(source))

	archived := &cluster{t: t, bucket: c.bucket.Clone()}
	archived.bucket.Add(memory.Fault{
		Ops: memory.OpRead, Key: remote.SegmentKey(source), Sticky: true, Err: remote.ErrDenied,
	})
	_, _, err := archived.rebuild(rebuild.Options{})
	if err == nil || !strings.Contains(err.Error(), "restore it and repeat") {
		t.Errorf("the source cannot be read, but the rebuild returned %v", err)
	}

	for _, rebuilds := range []string{"one rebuild", "another one, without the duplicate"} {
		st, rep := c.mustRebuild()
		if !rep.Whole() || rep.Partitions[0].LogEnd != 20 {
			t.Fatalf("%s: %q in %+v", rebuilds, rep.Faults(), rep.Partitions[0])
		}
		tail, _ := plan.Uploads{Rows: slices.Values(st.Segments)}.Tail()
		if got, _ := c.bucket.Bytes(remote.SegmentKey(tail)); !bytes.Equal(got, records) {
			t.Errorf("after %s, a replica continues %+v", rebuilds, tail)
		}
		c.must(c.bucket.Delete(t.Context(), remote.SegmentKey(source), remote.MetaKey(source)))
	}
}
