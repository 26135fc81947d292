package rebuild_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
)

// These tests cover rebuilds from a journal that is incomplete or records deletions.

// TestRebuildEpochsNeverComeBack: starts after the last readable snapshot raised
// the epoch; none of those epochs may be given to the rebuilt log.
func TestRebuildEpochsNeverComeBack(t *testing.T) {
	c := newCluster(t)
	c.orders(1)
	c.must(c.journal.Snapshot(t.Context()))
	for range 3 {
		c.start()
	}
	used := c.row().Partitions[0].Epoch
	for _, key := range c.bucket.Keys("cluster/snapshot/") {
		if !strings.HasPrefix(key, "cluster/snapshot/0000000001-") {
			c.must(c.bucket.FlipBit(key, 40))
		}
	}
	// Three snapshots are kept, so the first generation's are gone by now: nothing
	// but the changes and the claim is left.
	st, rep := c.mustRebuild()
	if len(rep.Journal.Damaged) == 0 {
		t.Fatal("nothing was damaged")
	}
	if len(st.Topics) == 1 && st.Topics[0].Partitions[0].Epoch <= used {
		t.Fatalf("epoch %d was used before, up to %d", st.Topics[0].Partitions[0].Epoch, used)
	}
}

// TestRebuildEpochsWithoutAClaim: the names of corrupt snapshots show how often the node started.
func TestRebuildEpochsWithoutAClaim(t *testing.T) {
	c := newCluster(t)
	c.orders(1)
	c.start()
	old := c.bucket.Keys("cluster/snapshot/")
	c.start()
	c.start()
	for _, key := range c.bucket.Keys("cluster/snapshot/") {
		if !slices.Contains(old, key) {
			c.must(c.bucket.FlipBit(key, 40))
		}
	}
	c.must(c.bucket.Delete(t.Context(), "cluster/claim"))
	used := c.row().Partitions[0].Epoch
	if st, rep := c.mustRebuild(); st.Topics[0].Partitions[0].Epoch <= used || len(rep.Journal.Damaged) == 0 {
		t.Fatalf("epoch %d was used before, up to %d: %+v", st.Topics[0].Partitions[0].Epoch, used, rep.Journal)
	}
}

// TestRebuildEpochsOfLostPurges: each began a leader epoch, within one start of the node.
func TestRebuildEpochsOfLostPurges(t *testing.T) {
	c := newCluster(t)
	orders := c.orders(1)
	c.must(c.journal.Snapshot(t.Context()))
	for gen := range tiers.HistoryGen(3) {
		topic, err := c.store.Purge(t.Context(), c.session, orders.ID, map[int32]tiers.HistoryGen{0: gen + 2})
		c.must(err)
		c.must(c.journal.Publish(t.Context(), topic.Rev))
	}
	for _, key := range c.bucket.Keys("cluster/change/") {
		c.must(c.bucket.FlipBit(key, 40))
	}
	used := c.row().Partitions[0].Epoch
	if st, rep := c.mustRebuild(); st.Topics[0].Partitions[0].Epoch <= used {
		t.Fatalf("epoch %d was used before, up to %d: %+v", st.Topics[0].Partitions[0].Epoch, used, rep.Journal)
	}
}

// TestRebuildDeletedTopicStaysDeleted: objects that a deletion had not reached
// are no reason to bring the topic back.
func TestRebuildDeletedTopicStaysDeleted(t *testing.T) {
	c := newCluster(t)
	orders := c.orders(1)
	lin := tiers.Lineage{{Epoch: 0, Start: 0}}
	c.copied(orders, 0, 0, 40, lin)
	c.must(c.journal.Snapshot(t.Context()))
	c.segment(orders, 0, 40, 50, lin) // an upload that the deletion overtook
	rev, err := c.store.DeleteTopic(t.Context(), c.session, orders.ID)
	c.must(err)
	c.must(c.journal.Publish(t.Context(), rev))
	st, rep := c.mustRebuild()
	if len(st.Topics) != 0 || len(rep.Orphans) != 2-1 {
		t.Fatalf("%+v\n%+v", st.Topics, rep.Orphans)
	}
	if len(st.Segments) != 1 || st.Segments[0].State != tiers.DeleteStarted {
		t.Fatalf("the deletion is not carried on: %+v", st.Segments)
	}
}

// TestRebuildDeletedTopicsStayDeletedDespiteCorruption: a journal that has lost other data still shows a
// deletion, by its change or by the remaining rows in a snapshot.
func TestRebuildDeletedTopicsStayDeletedDespiteCorruption(t *testing.T) {
	for name, snapshot := range map[string]bool{"recorded in a change": false, "recorded in rows": true} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			orders := c.orders(1)
			lin := tiers.Lineage{{Epoch: 0, Start: 0}}
			if snapshot {
				c.copied(orders, 0, 0, 40, lin)
			}
			c.must(c.journal.Snapshot(t.Context()))
			c.segment(orders, 0, 40, 50, lin)
			rev, err := c.store.DeleteTopic(t.Context(), c.session, orders.ID)
			c.must(err)
			c.must(c.journal.Publish(t.Context(), rev))
			if snapshot {
				c.must(c.journal.Snapshot(t.Context()))
			}
			other, err := c.store.CreateTopic(t.Context(), c.session, control.NewTopic{Name: "other", Partitions: 1})
			c.must(err)
			c.must(c.journal.Publish(t.Context(), other.Rev))
			changes := c.bucket.Keys("cluster/change/")
			c.must(c.bucket.FlipBit(changes[len(changes)-1], 40))
			if st, rep := c.mustRebuild(); len(st.Topics) != 0 || len(rep.Journal.Damaged) != 1 {
				t.Fatalf("%+v\n%+v", st.Topics, rep.Journal)
			}
		})
	}
}

// TestRebuildTopicMadeAgain: the change that deleted the old topic is lost. Topic names are unique,
// so the old topic must have been deleted.
func TestRebuildTopicMadeAgain(t *testing.T) {
	for name, lose := range map[string]func(*cluster, string){
		"damaged": func(c *cluster, key string) { c.must(c.bucket.FlipBit(key, 40)) },
		"missing": func(c *cluster, key string) { c.must(c.bucket.Delete(t.Context(), key)) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			old, lin := c.orders(1), tiers.Lineage{{Epoch: 0, Start: 0}}
			c.copied(old, 0, 0, 40, lin)
			c.must(c.journal.Snapshot(t.Context()))
			rev, err := c.store.DeleteTopic(t.Context(), c.session, old.ID)
			c.must(err)
			c.must(c.journal.Publish(t.Context(), rev))
			changes := c.bucket.Keys("cluster/change/")
			lose(c, changes[len(changes)-1])
			again := c.orders(1)
			st, _ := c.mustRebuild()
			if len(st.Topics) != 1 || st.Topics[0].ID != again.ID || len(st.Segments) != 1 || st.Segments[0].State != tiers.DeleteStarted {
				t.Errorf("%+v\n%+v", st.Topics, st.Segments)
			}
		})
	}
}

// TestRebuildDuringASwitchOff: the bucket was to be emptied since the disk had everything. Now
// it has nothing, and the bucket is not emptied.
func TestRebuildDuringASwitchOff(t *testing.T) {
	for _, inPlace := range []bool{false, true} {
		c := newCluster(t)
		orders := c.orders(1)
		c.copied(orders, 0, 0, 40, tiers.Lineage{{Epoch: 0, Start: 0}})
		off := map[string]string{"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}
		_, err := c.store.SetConfigs(t.Context(), c.session, orders.ID, 0, off)
		c.must(err)
		c.must(c.journal.Snapshot(t.Context()))
		st, rep, err := c.rebuild(rebuild.Options{InPlace: inPlace})
		c.must(err)
		if got := st.Topics[0].Configs["remote.storage.enable"]; (got == "true") == inPlace || (len(rep.Notes) == 1) == inPlace {
			t.Errorf("in place %v: remote.storage.enable=%s, %q", inPlace, got, rep.Notes)
		}
	}
}

// TestReportInPlaceIsOfTheBucket: the log goes on with what is on disk only, and the report
// notes that its numbers leave that out.
func TestReportInPlaceIsOfTheBucket(t *testing.T) {
	c := newCluster(t)
	c.copied(c.orders(1), 0, 0, 40, tiers.Lineage{{Epoch: 0, Start: 0}})
	for _, inPlace := range []bool{false, true} {
		_, rep, err := c.rebuild(rebuild.Options{InPlace: inPlace})
		c.must(err)
		var text strings.Builder
		_, err = rep.WriteTo(&text)
		c.must(err)
		for _, wantText := range []string{"end in bucket", "local records are kept"} {
			if strings.Contains(text.String(), wantText) != inPlace {
				t.Errorf("in place %t, %q:\n%s", inPlace, wantText, text.String())
			}
		}
	}
}

// TestRebuildWithoutAJournal: topics are restored from the segment metadata objects alone, under
// the names stored there.
func TestRebuildWithoutAJournal(t *testing.T) {
	c := newCluster(t)
	orders := c.orders(3)
	lin := tiers.Lineage{{Epoch: 0, Start: 0}}
	c.copied(orders, 0, 0, 40, lin)
	c.copied(orders, 2, 0, 20, lin)
	id, err := c.store.Cluster(t.Context())
	c.must(err)
	c.must(c.bucket.Delete(t.Context(), append(c.bucket.Keys("cluster/snapshot/"), c.bucket.Keys("cluster/change/")...)...))
	st, rep := c.mustRebuild()
	if st.Cluster != id || len(st.Topics) != 1 || st.Topics[0].Name != "orders" || st.Topics[0].ID != orders.ID || len(st.Topics[0].Partitions) != 3 {
		t.Fatalf("%+v", st)
	}
	if len(rep.Notes) != 1 || rep.Partitions[0].LogEnd != 40 || rep.Partitions[2].LogEnd != 20 {
		t.Fatalf("%+v", rep)
	}
	// The claim is lost as well.
	c.must(c.bucket.Delete(t.Context(), append(c.bucket.Keys("cluster/snapshot/"), "cluster/claim")...))
	st, rep = c.mustRebuild()
	if len(st.Topics) != 1 || rep.Holder != nil || st.Cluster == "" {
		t.Fatalf("%+v", st)
	}
}
