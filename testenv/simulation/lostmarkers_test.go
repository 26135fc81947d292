package simulation

// Consumers with read_committed get the records before a lost segment, as far as their outcome is known.

import (
	"maps"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	owner "github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
)

// uploadALateMarker leaves three segments, and no disk. The second has only the marker that aborts offset 1.
func (w *world) uploadALateMarker(a, b, c *machine) (*partition, []tiers.RemoteSegment) {
	p, pr := w.createOn("t", settings{}, a, b), w.patientProducer()
	w.produce(p, "plain")
	pr.begin(false, p)
	w.must(w.awaitLeader(p).Roll(w.ctx))
	w.eventually("the abort", func() error { return pr.end(false) })
	w.awaitEqual("the marker", func() any { return w.awaitLeader(p).View().LastStable }, 3)
	a.upload(p)
	w.produce(p, "later")
	a.upload(p)
	rows := checked(w.database.Load().Segments(w.ctx, p.id(), 1))(w)
	w.killNodes(emptyDisk, a, b, c)
	return p, rows
}

func TestLostMarkerHidesNoEarlierRecord(t *testing.T) {
	for name, lost := range map[string]struct{ outcome, database bool }{
		"known outcome": {}, "unknown outcome": {outcome: true}, "no row": {outcome: true, database: true},
	} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p, rows := w.uploadALateMarker(a, b, c)
				if lost.outcome { // metadata that is regenerated from the records lacks it
					w.must(w.bucket.Delete(w.ctx, remote.MetaKey(rows[0])))
					w.recoverAndStartAll(a)
					w.passStatus(func(string) bool { return false })
					w.killNodes(emptyDisk, a, b, c)
				}
				w.must(w.bucket.Delete(w.ctx, remote.SegmentKey(rows[1]), remote.MetaKey(rows[1])))
				if lost.database {
					w.dropDatabase()
				}
				w.recoverAndStartAll(a)
				w.awaitLeader(p)
				w.equal(slices.Sorted(maps.Keys(w.committedKeys("t"))), []tiers.Offset{0, 3})
				damage := w.awaitLeader(p).Damage()
				w.require(len(damage) == 1 && damage[0].From == 2, "the damage is %+v", damage)
				w.passStatus(func(string) bool { return true })
				w.equal(slices.Sorted(maps.Keys(w.committedKeys("t"))), []tiers.Offset{0, 3})
			})
		})
	}
}

// The segment [1,6) is lost with its transaction index. Offset 2 survives in [0,3) or on a disk, but not its marker.
func TestAcceptedLossOfAMarkerKeepsOrAbortsItsTransaction(t *testing.T) {
	for name, test := range map[string]struct {
		commits, onDisk bool
		want            []tiers.Offset
	}{
		"aborted":   {want: []tiers.Offset{0, 1, 6}},
		"committed": {commits: true, want: []tiers.Offset{0, 1, 2, 6}},
		"unknown":   {onDisk: true, want: []tiers.Offset{0, 1, 6}},
	} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p := w.createOn("t", settings{"min.insync.replicas": "1"}, a, b)
				first, other := w.patientProducer(), w.patientProducerOf("other")
				w.produce(p, "v0")
				w.must(checked(b.broker().Owner("t", 0))(w).Roll(w.ctx))
				w.produce(p, "v1")
				first.begin(test.commits, p)
				if test.onDisk {
					w.elect(p, b)
					w.stopNodes(a)
				} else {
					w.must(w.awaitLeader(p).Roll(w.ctx))
				}
				w.eventually("the end", func() error { return first.end(test.commits) })
				w.awaitEqual("the marker", func() any { return w.awaitLeader(p).View().LastStable }, 4)
				if !test.onDisk {
					w.uploadAll(p, 3)
					w.elect(p, b)
				}
				other.begin(false, p)
				w.eventually("the abort", func() error { return other.end(false) })
				w.awaitEqual("the marker", func() any { return w.awaitLeader(p).View().LastStable }, 6)
				b.upload(p)
				lost := checked(w.database.Load().Segments(w.ctx, p.id(), 1))(w)[1]
				w.require(lost.Base == 1 && lost.End == 6, "the segment is %+v", lost)
				w.produce(p, "v6")
				b.upload(p)
				b.evictAll(p)
				if !test.onDisk {
					w.killNodes(emptyDisk, a, b, c)
					w.recoverAndStartAll(a)
					w.passStatus(func(string) bool { return false })
				}
				w.must(w.bucket.Delete(w.ctx, remote.SegmentKey(lost), remote.MetaKey(lost)))
				w.crashRunning() // they have cached its metadata
				w.startNodes(a, b, c)
				w.acceptDamage(p)
				_, kept := w.keys("t")[2]
				w.equal(kept, true)
				w.equal(slices.Sorted(maps.Keys(w.committedKeys("t"))), test.want)
				res := checked(w.awaitLeader(p).Read(w.ctx, owner.ReadRequest{
					From: 2, Isolation: owner.ReadCommitted, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch,
					MaxBytes: 1 << 20,
				}))(w)
				w.equal(len(res.Aborted) == 0, test.commits)
			})
		})
	}
}

// The metadata of [0,2) has the outcome of the transaction at offset 1. The segment [2,6) is lost with its marker, and
// a replica's disk supplies offset 2 and a producer snapshot without that outcome.
func TestAcceptedLossKeepsAnOutcomeThatAnEarlierSegmentRecords(t *testing.T) {
	for commits, want := range map[bool][]tiers.Offset{true: {0, 1, 2, 6}, false: {0, 2, 6}} {
		directed(t, func(w *world, a, b, c *machine) {
			p := w.createOn("t", settings{"min.insync.replicas": "1"}, a, b)
			first, other := w.patientProducer(), w.patientProducerOf("other")
			w.produce(p, "v0")
			first.begin(commits, p)
			w.must(checked(b.broker().Owner("t", 0))(w).Roll(w.ctx))
			w.produce(p, "v2")
			w.elect(p, b)
			w.stopNodes(a)
			w.eventually("the end", func() error { return first.end(commits) })
			w.awaitEqual("the marker", func() any { return w.awaitLeader(p).View().LastStable }, 4)
			other.begin(false, p)
			w.eventually("the abort", func() error { return other.end(false) })
			w.awaitEqual("the marker", func() any { return w.awaitLeader(p).View().LastStable }, 6)
			b.upload(p)
			lost := checked(w.database.Load().Segments(w.ctx, p.id(), 1))(w)[1]
			w.require(lost.Base == 2 && lost.End == 6, "the segment is %+v", lost)
			w.produce(p, "v6")
			b.upload(p)
			b.evictAll(p)
			w.must(w.bucket.Delete(w.ctx, remote.SegmentKey(lost), remote.MetaKey(lost)))
			w.crashRunning() // they have cached its metadata
			w.startNodes(a, b, c)
			w.acceptDamage(p)
			w.equal(slices.Sorted(maps.Keys(w.committedKeys("t"))), want)
		})
	}
}

func TestPlanNamesTheTransactionsThatMayBeAborted(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		_, rows := w.uploadALateMarker(a, b, c)
		w.must(w.bucket.Delete(w.ctx, remote.MetaKey(rows[0]), remote.SegmentKey(rows[1]), remote.MetaKey(rows[1])))
		w.dropDatabase()
		plan := w.applyRecover(recoverOn(a, nil))
		w.must(containing(plan.Notes, "open at offset 2 of t-0, from offset 1 on, have no recorded outcomes"))
		w.must(containing(plan.Unknown, "parts of any committed transactions that wrote to t"))
	})
}
