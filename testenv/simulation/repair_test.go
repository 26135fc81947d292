package simulation

// Objects that vanish from the bucket while a disk still has their records.

import (
	"fmt"
	"slices"
	"testing"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
)

// uploadEach writes each value as a remote segment. The followers keep them all in one local segment.
func (m *machine) uploadEach(p *partition, values ...string) {
	for _, v := range values {
		m.w.produce(p, v)
		m.upload(p)
	}
}

// evictAll empties the disk of m, which leads p.
func (m *machine) evictAll(p *partition) {
	m.w.must(m.configure(p, settings{"local.retention.bytes": "0"}))
	m.w.must(m.admin().Retain(m.w.ctx, p.topic.name, p.index, true))
}

func (w *world) removeObjects(prefix string) {
	w.must(w.bucket.Delete(w.ctx, w.bucket.Keys(prefix)...))
}

func (m *machine) wantSweep(dryRun bool, missing, repaired int64) {
	got := checked(m.admin().Sweep(m.w.ctx, dryRun, false))(m.w)
	m.w.require(got.Missing == missing && got.Repaired == repaired && got.Error == "", "the sweep found %+v", got)
}

func TestSweepRepairsFromAFollowersDisk(t *testing.T) {
	twoNodes(t, noUploadOnStop, func(w *world, a, b *machine) {
		p, values := w.createOn("events", nil, b, a), numbered("value", 3)
		b.uploadEach(p, values...)
		b.evictAll(p)
		w.require(!b.stores(values[0]) && a.stores(values[0]), "only the follower must have the records")
		a.wantSweep(false, 0, 0)
		w.removeObjects("topics/")
		a.wantSweep(true, 3, 0)
		a.wantSweep(false, 3, 3)
		w.must(containing(fmt.Sprint(a.admin().Ready(w.ctx)), "3 segments missing from the bucket and repaired 3"))
		a.wantSweep(false, 0, 0)
		w.wantValues(p, values...)
	})
}

func TestNewLeaderRepairsAcrossSegmentBoundaries(t *testing.T) {
	twoNodes(t, noUploadOnStop, func(w *world, a, b *machine) {
		p := w.createOn("events", nil, b, a)
		b.uploadEach(p, numbered("v", 3)...)
		w.stopNodes(b)
		w.wantValues(p, numbered("v", 3)...)
		w.must(w.bucket.Delete(w.ctx, w.bucket.Keys("topics/")[1:4]...))
		a.wantSweep(false, 2, 2)
		got := checked(a.admin().Verify(w.ctx, "events", 0, admin.Verify{Deep: true}))(w)
		w.require(len(got.Unreadable)+len(got.Repairs) == 0 && got.Followers[0].Unchecked, "verify found %+v", got)
	})
}

func TestSweepRepairsTheWAL(t *testing.T) {
	twoNodes(t, noUploadOnStop, func(w *world, a, b *machine) {
		p := w.createOn("events", settings{"diskless.enable": "true"}, b, a)
		w.writeValues(p, "value")
		w.await("consolidation", func() bool { return a.stores("value") && b.stores("value") })
		a.wantSweep(false, 0, 0)
		w.removeObjects("wal/data/")
		a.wantSweep(false, 1, 1)
		a.wantSweep(false, 0, 0)
	})
}

func TestVerifyRepairsAFollowerFromTheBucket(t *testing.T) {
	twoNodes(t, noUploadOnStop, func(w *world, a, b *machine) {
		p, values := w.createOn("events", nil, b, a), numbered("value", 2)
		b.uploadEach(p, values...)
		a.corruptSegment()
		for _, repairs := range []int{1, 0} {
			f := checked(b.admin().Verify(w.ctx, "events", 0, admin.Verify{Deep: true}))(w).Followers[0]
			w.require(len(f.Repairs) == repairs && len(slices.Concat(f.Problems, f.Notes)) == 0, "found %+v", f)
		}
		w.require(a.stores(values[1]), "the follower lacks the record")
		w.produce(p, "next")
		w.stopNodes(b)
		w.wantValues(p, append(values, "next")...)
	})
}
