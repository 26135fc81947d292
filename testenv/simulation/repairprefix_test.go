package simulation

// Repairs that replace only a part of a remote segment.

import (
	"slices"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/importer"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// uploadHalfDiscardedSegment lets b lead with the first of three records, all of which a has uploaded in one segment.
// It returns the keys of that segment's records and metadata.
func (w *world) uploadHalfDiscardedSegment(a, b *machine) (p *partition, keys []string) {
	p = w.createOn("t", settings{"min.insync.replicas": "1"}, a, b)
	w.produce(p, "kept")
	w.crashNodes(b) // a clean stop would end the leader epoch
	w.awaitInSync(p, a)
	w.produce(p, "discarded 1", "discarded 2")
	w.failOver(p, b, a)
	w.must(w.awaitLeader(p).Roll(w.ctx)) // so that b has no reason to upload the first record
	w.produce(p, numbered("new", 3)...)
	w.failOver(p, a, b)
	w.uploadAll(p, 3)
	keys = w.bucket.Keys("topics/")
	w.failOver(p, b, a)
	w.uploadAll(p, 4)
	return p, keys
}

func TestSegmentThatEndsWithDiscardedRecordsIsRepaired(t *testing.T) {
	verify := func(w *world, m *machine) admin.Verified {
		return checked(m.admin().Verify(w.ctx, "t", 0, admin.Verify{}))(w)
	}
	for name, repair := range map[string]func(w *world, a, b *machine) *partition{
		"from the disk": func(w *world, a, b *machine) *partition {
			p, keys := w.uploadHalfDiscardedSegment(a, b)
			w.must(w.bucket.Delete(w.ctx, keys...))
			w.equal(len(verify(w, b).Repairs), 1)
			return p
		},
		"from the truncated object": func(w *world, a, b *machine) *partition {
			p, keys := w.uploadHalfDiscardedSegment(a, b)
			b.evictAll(p)
			w.require(!b.stores("kept"), "the disk still has the record")
			content, _ := w.bucket.Bytes(keys[0])
			checked(w.bucket.Put(w.ctx, keys[0], remote.BytesBody(content[:len(content)-10]), remote.PutOptions{}))(w)
			w.equal(len(verify(w, b).Repairs), 1)
			return p
		},
		"from a backup": func(w *world, a, b *machine) *partition {
			p, keys := w.uploadHalfDiscardedSegment(a, b)
			b.evictAll(p)
			backup := w.firstRound(b)
			w.must(w.bucket.Delete(w.ctx, keys...))
			repair := checked(importer.NewRepair(w.ctx, b.admin(), backup))(w)
			name := tiers.TopicPartition{Topic: "t"}
			restored, failures := repair.Segments(w.ctx, name, verify(w, b).Unreadable, func(string) {})
			w.require(len(restored) > 0 && len(failures) == 0, "restored %v, and failed with %v", restored, failures)
			return p
		},
	} {
		t.Run(name, func(t *testing.T) {
			directedAfter(t, func(w *world) { w.tune = noUploadOnStop }, func(w *world, a, b, _ *machine) {
				p := repair(w, a, b)
				w.equal(verify(w, b).Unreadable, "[]")
				w.startNodes(a)
				w.stopNodes(w.machines...)
				report := w.rebuildEverything(gateway.RebuildDeps{})
				w.require(report.Whole(), "the rebuild found %q", report.Faults())
				w.wantValues(p, append([]string{"kept"}, numbered("new", 3)...)...)
			})
		})
	}
}

// restorePart loses a segment with three values, and restores the first two from a backup. b has not rolled where a
// has, so it has uploaded a's records again, in a longer segment. intact is the bucket from before the loss.
func (w *world) restorePart(a, b *machine, values []string) (p *partition, intact *memory.Bucket) {
	p = w.createOn("t", settings{"file.delete.delay.ms": "0"}, a, b)
	w.produce(p, values[:2]...)
	w.uploadAll(p, 2)
	backup, shorter := w.firstRound(a), w.bucket.Keys("topics/")
	w.elect(p, b)
	w.crashNodes(a)
	w.awaitInSync(p, b)
	w.produce(p, values[2])
	w.uploadAll(p, 3)
	w.await("the deletion of the duplicate", func() bool {
		return !slices.Contains(w.bucket.Keys("topics/"), shorter[0])
	})
	b.evictAll(p)
	intact = w.bucket.Clone()
	w.removeObjects("topics/")
	unreadable := func() []admin.Unreadable {
		return checked(b.admin().Verify(w.ctx, "t", 0, admin.Verify{}))(w).Unreadable
	}

	repair := checked(importer.NewRepair(w.ctx, b.admin(), backup))(w)
	restored, failures := repair.Segments(w.ctx, tiers.TopicPartition{Topic: "t"}, unreadable(), func(string) {})
	w.equal(restored, "[{0 2}]")
	w.equal(failures, "[the backup lacks offsets [2,3)]")
	left := unreadable()
	w.require(len(left) == 1 && left[0].From == 2 && left[0].End == 3, "unreadable: %+v", left)
	return p, intact
}

func TestBackupRestoresItsPartOfALostSegment(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		values := numbered("value", 4)
		p, _ := w.restorePart(a, b, values)
		w.must(b.admin().Reopen(w.ctx, "t", 0, true))
		w.produce(p, values[3])
		w.wantRecords(p, atOffsets(0, values[:2]...), atOffsets(3, values[3]))
	})
}

func TestRecoverFindsASegmentThatIsPutBackAfterAPartialRepair(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		values := numbered("value", 3)
		p, intact := w.restorePart(a, b, values)
		w.stopNodes(b, c)
		w.wipeNodes(a)
		for _, key := range intact.Keys("topics/") {
			content, _ := intact.Bytes(key)
			checked(w.bucket.Put(w.ctx, key, remote.BytesBody(content), remote.PutOptions{}))(w)
		}
		w.applyRecover(w.newRecoverRun(nil))
		w.startNodes(a, b, c)
		w.wantValues(p, values...)
	})
}

func TestRecoverOfAClusterCopiesLostObjectsFromTheBackup(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		values := numbered("value", 3)
		p := w.createOn("t", settings{"diskless.enable": "true"}, a, b)
		w.produce(p, values[0])
		w.uploadAll(p, 1)
		w.produce(p, values[1])
		w.produce(p, values[2])
		w.sleep(lease) // for the commit log
		backup := w.firstRound(a)
		w.createOn("later", nil, a)
		w.crashNodes(a, b, c)
		w.wipeNodes(a, b)
		w.removeObjects("topics/")
		w.removeObjects("wal/data/")
		plan := w.applyRecover(w.newRecoverRun(backup))
		w.require(plan.Whole() && len(plan.Unconfirmed) == 0 && plan.Bucket != backupURL, "the plan is %+v", plan)
		w.startNodes(a, b, c)
		w.wantValues(p, values...)
	})
}

// Both histories have continued in the same leader epoch, and the other's segment is a part of the lost one.
func TestRepairTakesNoRecordsOfAnotherHistory(t *testing.T) {
	singleNode.play(t, func(w *world) {
		f := w.restoreTogether(func(f *fork, saved *stores) {
			w.stopNodes(w.machines...)
			*saved = w.stores().clone()
			w.startNodes(w.machines...)
			writeOtherClassic(f, saved)
		})
		m, name := w.machines[0], tiers.TopicPartition{Topic: "classic"}
		w.startNodes(m)
		w.produce(f.classic, "own", "last")
		w.uploadAll(f.classic, 3)
		w.evictUploaded(name.Topic)
		w.removeObjects(remote.TopicPrefix(f.classic.id().Topic))
		unreadable := func() []admin.Unreadable {
			return checked(m.admin().Verify(w.ctx, name.Topic, 0, admin.Verify{}))(w).Unreadable
		}

		w.require(checked(importer.NewRepair(w.ctx, m.admin(), f.older))(w).Trusted, "the common backup is not trusted")
		w.require(!checked(importer.NewRepair(w.ctx, m.admin(), f.original))(w).Trusted, "the other bucket is trusted")
		repair := checked(importer.NewRepair(w.ctx, m.admin(), f.newer))(w)
		restored, failures := repair.Segments(w.ctx, name, unreadable(), func(string) {})
		w.equal(restored, "[{0 1}]") // both histories have that segment
		w.must(containing(failures, "offsets [1,2) were not restored", "--trust-backup"))

		repair.Trusted = true
		restored, _ = repair.Segments(w.ctx, name, unreadable(), func(string) {})
		w.equal(restored, "[{1 2}]")
	})
}
