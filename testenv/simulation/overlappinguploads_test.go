package simulation

// Replicas roll at different offsets, so the uploads of two leaders overlap. Either can have records of the other.

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
)

// uploadOverlapping leaves the segments [0,3) and [1,5) in the bucket, and returns their rows.
func (w *world) uploadOverlapping(a, b *machine) (*partition, []tiers.RemoteSegment) {
	p := w.createOn("t", settings{}, a, b)
	w.produce(p, "v0")
	w.must(checked(b.broker().Owner("t", 0))(w).Roll(w.ctx))
	w.produce(p, "v1", "v2")
	a.upload(p)
	w.elect(p, b)
	w.produce(p, "v3", "v4")
	b.upload(p)
	rows := checked(w.database.Load().Segments(w.ctx, p.id(), 1))(w)
	w.require(len(rows) == 2 && rows[0].End == 3 && rows[1].Base == 1, "the segments are %+v", rows)
	return p, rows
}

func TestLostSegmentKeepsTheRecordsOfAnOverlappingOne(t *testing.T) {
	for lost, want := range []struct {
		damage string
		kept   []tiers.Offset
	}{{"[0,1)", []tiers.Offset{1, 2, 3, 4}}, {"[3,5)", []tiers.Offset{0, 1, 2}}} {
		t.Run(fmt.Sprint("segment ", lost), func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p, rows := w.uploadOverlapping(a, b)
				w.produce(p, "v5")
				b.upload(p)
				w.killNodes(emptyDisk, a, b, c)
				w.must(w.bucket.Delete(w.ctx, remote.SegmentKey(rows[lost])))
				w.must(w.bucket.Delete(w.ctx, remote.MetaKey(rows[lost])))
				w.recoverAndStartAll(a)
				w.sleep(time.Minute)
				w.must(containing(checked(a.conditions())(w), "offsets "+want.damage+" of t-0 are unreadable"))
				w.equal(slices.Sorted(maps.Keys(w.keys("t"))), append(want.kept, 5))
				w.passStatus(func(string) bool { return true })
				var values []string
				for _, o := range append(want.kept, 5) {
					values = append(values, atOffsets(int64(o), fmt.Sprint("v", o))...)
				}
				w.wantFromEachLeader(p, []*machine{a, b}, values)
			})
		})
	}
}

func TestLostSegmentCanBePutBackBesideAnOverlappingOne(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p, rows := w.uploadOverlapping(a, b)
		w.killNodes(emptyDisk, a, b, c)
		w.recoverAndStartAll(a)
		w.passStatus(func(string) bool { return false })
		key := remote.SegmentKey(rows[0])
		content, _ := w.bucket.Bytes(key)
		w.must(w.bucket.Delete(w.ctx, key))
		w.verifyDeeply(p)
		w.sleep(5 * time.Minute)
		checked(w.bucket.Put(w.ctx, key, remote.BytesBody(content), remote.PutOptions{}))(w)
		w.wantFromEachLeader(p, []*machine{a, b}, atOffsets(0, "v0", "v1", "v2", "v3", "v4"))
	})
}

// No snapshot lists the segment, so only its records show which offsets it has.
func TestRebuildRegeneratesTheMetadataOfAnOverlappingSegment(t *testing.T) {
	for lost := range 2 {
		t.Run(fmt.Sprint("segment ", lost), func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p, rows := w.uploadOverlapping(a, b)
				w.killNodes(emptyDisk, a, b, c)
				w.dropDatabase()
				w.must(w.bucket.Delete(w.ctx, remote.MetaKey(rows[lost])))
				plan := w.applyRecover(recoverOn(a, nil))
				w.must(containing(plan.Notes, "is regenerated from its records"))
				w.equal(plan.Unconfirmed, "[]")
				w.own.setLost(false)
				w.startNodes(a, b, c)
				w.passStatus(func(string) bool { return false })
				w.wantFromEachLeader(p, []*machine{a, b}, atOffsets(0, "v0", "v1", "v2", "v3", "v4"))
			})
		})
	}
}

// The transaction has offsets 0 and 2. The disks had its marker, so only the metadata of [0,3) shows the commit.
func TestRegeneratedMetadataKeepsTheOutcomesOfAnOverlappingSegment(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p, pr := w.createOn("t", settings{}, a, b), w.patientProducer()
		roll := func(m *machine) { w.must(checked(m.broker().Owner("t", 0))(w).Roll(w.ctx)) }
		upload := func() error { return w.awaitLeader(p).CopyAll(w.ctx) }
		pr.begin(true, p)
		roll(b)
		w.produce(p, "v1")
		w.must(pr.write(p, pr.l.all[len(pr.l.all)-1]))
		roll(a)
		w.produce(p, "v3", "v4")
		roll(b)
		w.eventually("the commit", func() error { return pr.end(true) })
		w.awaitEqual("the marker", func() any { return w.awaitLeader(p).View().LastStable }, 6)
		w.retry("the first upload", upload)
		w.elect(p, b)
		w.retry("the second upload", upload)
		rows := checked(w.database.Load().Segments(w.ctx, p.id(), 1))(w)
		w.require(len(rows) == 2 && rows[1].Base == 1 && rows[1].End == 5, "the segments are %+v", rows)
		w.killNodes(emptyDisk, a, b, c)
		w.dropDatabase()
		w.must(w.bucket.Delete(w.ctx, remote.MetaKey(rows[1])))
		w.recoverAndStartAll(a)
		w.passStatus(func(string) bool { return false })
		w.awaitEqual("the restored marker", func() any { return w.awaitLeader(p).View().LastStable }, 6)
		w.equal(slices.Sorted(maps.Keys(w.committedKeys("t"))), []tiers.Offset{0, 1, 2, 3, 4})
	})
}

func TestRebuildReportsABucketWithAGapAsDamaged(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		_, rows := w.uploadOverlapping(a, b)
		w.killNodes(emptyDisk, a, b, c)
		w.dropDatabase()
		w.must(w.bucket.Delete(w.ctx, remote.SegmentKey(rows[0]), remote.MetaKey(rows[0])))
		w.must(containing(w.applyRecover(recoverOn(a, nil)).Found, "bucket damaged it lacks offsets of 1 partition"))
	})
}

func TestRebuildReportsABucketWithoutItsLastSegmentAsDamaged(t *testing.T) {
	singleNode.play(t, func(w *world) {
		w.start()
		m := w.machines[0]
		p := w.createOn("t", settings{}, m)
		w.produce(p, "first")
		w.uploadAll(p, 1)
		first := len(w.bucket.Keys(remote.TopicsPrefix))
		w.produce(p, "last")
		w.uploadAll(p, 2)
		w.evictUploaded("t")
		w.stopNodes(m)
		w.dropDatabase()
		w.must(w.bucket.Delete(w.ctx, w.bucket.Keys(remote.TopicsPrefix)[first:]...))
		w.must(containing(w.applyRecover(recoverOn(m, nil)).Found, "bucket damaged it lacks offsets of 1 partition"))
	})
}

func TestSwitchRepairsASegmentThatAnotherOverlaps(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, rows := w.uploadOverlapping(a, b)
		w.must(w.bucket.Delete(w.ctx, remote.SegmentKey(rows[1]), remote.MetaKey(rows[1])))
		w.switchTopic(b.admin())
		w.wantValues(p, "v0", "v1", "v2", "v3", "v4")
	})
}

// The segment without metadata could be from before a rewrite of the other.
func TestRebuildPlacesNoOverlapWithOtherRecords(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		_, rows := w.uploadOverlapping(a, b)
		w.killNodes(emptyDisk, a, b, c)
		w.dropDatabase()
		w.must(w.bucket.Delete(w.ctx, remote.MetaKey(rows[0])))
		content, _ := w.bucket.Bytes(remote.SegmentKey(rows[0]))
		other := batchOf("xx")
		batch.Stamp(other, 2, rows[0].Epochs.Last())
		content = slices.Concat(content[:len(content)-len(other)], other)
		checked(w.bucket.Put(w.ctx, remote.SegmentKey(rows[0]), remote.BytesBody(content), remote.PutOptions{}))(w)
		w.equal(w.applyRecover(recoverOn(a, nil)).Unconfirmed, "[t/0, offsets [0,1)]")
	})
}
