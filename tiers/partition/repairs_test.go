package partition

import (
	"context"
	"errors"
	"io"
	"maps"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// replica returns the current local log, which later compaction and eviction do not change.
func (r *cleanRig) replica() (disk repair.Source, drop func()) {
	v, drop := view.Source(r.o.latest).Pin()
	return repair.Disk(v), drop
}

func (r *cleanRig) evictAll() {
	r.tier = "remote"
	r.write("|")
}

// verifyWith verifies the partition with one other replica, and checks how many ranges stay unreadable.
func (r *cleanRig) verifyWith(replica repair.Source, unreadable int) {
	r.t.Helper()
	r.must(r.o.withRepairPass(func(p *repair.Pass) error {
		p.Replicas = []repair.Source{replica}
		_, err := p.Verify(r.t.Context(), 0, true)
		return err
	}))
	if damage := r.o.Damage(); len(damage) != unreadable {
		r.t.Fatalf("want %d unreadable ranges, got %+v", unreadable, damage)
	}
}

func (r *cleanRig) stopCompaction() {
	r.config.Compaction.On = false
	r.restart()
}

func TestRepairRejectsAReplicaThatMissedCompaction(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		r.write("a=1 b=1 | c=1 a=2 | d=1 |")
		outdated, drop := r.replica()
		defer drop()
		r.compact()
		current, drop := r.replica()
		defer drop()
		r.evictAll()
		r.removeSecondObject(remote.SegmentKey)
		r.verifyWith(outdated, 1)
		r.verifyWith(current, 0)
		r.want(1, 2, 3, 4)
	})
}

func TestHoleOfACompactedLogIsFilledOnlyDuringARecovery(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		r.write("a=1 b=1 | c=1 a=2 | d=1 |")
		disk, drop := r.replica()
		defer drop()
		r.evictAll()
		r.rows.mu.Lock()
		maps.DeleteFunc(r.rows.byID, func(_ tiers.SegmentID, s tiers.RemoteSegment) bool { return s.Base == 2 })
		r.rows.mu.Unlock()
		r.must(r.o.ReloadSegments(r.t.Context()))
		var recovering bool
		r.o.deps.Recovering = func() bool { return recovering }
		r.verifyWith(disk, 1)
		recovering = true
		r.verifyWith(disk, 0)
	})
}

func TestRepairRejectsADivergedReplica(t *testing.T) {
	for _, rowLost := range []bool{false, true} {
		onTier(t, "both", func(r *cleanRig) {
			r.stopCompaction()
			r.write("a=1 b=1 | c=1 a=2 | d=1 |")
			disk, drop := r.replica()
			defer drop()
			r.evictAll()
			r.removeSecondObject(remote.SegmentKey)
			if rowLost {
				r.rows.mu.Lock()
				maps.DeleteFunc(r.rows.byID, func(_ tiers.SegmentID, s tiers.RemoteSegment) bool { return s.Base == 2 })
				r.rows.mu.Unlock()
				r.must(r.o.ReloadSegments(r.t.Context()))
			}
			r.verifyWith(func(ctx context.Context, want local.Range) (DiskPage, error) {
				page, err := disk(ctx, want)
				if h, err := batch.Parse(page.Records); err == nil {
					batch.Stamp(page.Records, h.BaseOffset, h.LeaderEpoch+1)
				}
				return page, err
			}, 1)
			r.verifyWith(disk, 0)
			r.want(0, 1, 2, 3, 4)
		})
	}
}

func TestLossIsNotAcceptedWhileAReplicaFailsToAnswer(t *testing.T) {
	onTier(t, "remote", func(r *cleanRig) {
		r.write("a=1 b=1 | c=1 a=2 | d=1 |")
		r.removeSecondObject(remote.SegmentKey)
		var failure error
		replica := func(context.Context, local.Range) (DiskPage, error) { return DiskPage{}, failure }
		r.verifyWith(replica, 1)
		for _, failure = range []error{io.ErrClosedPipe, nil} {
			err := r.o.withRepairPass(func(p *repair.Pass) error {
				p.Replicas = []repair.Source{replica}
				return p.AcceptLoss(r.t.Context(), false)
			})
			if !errors.Is(err, failure) || (len(r.o.Damage()) == 0) != (failure == nil) {
				r.t.Errorf("the replica returned %v: %v, %+v", failure, err, r.o.Damage())
			}
		}
	})
}

func TestOwnDeletionDuringEvictionIsNoLoss(t *testing.T) {
	w, d, _ := freeable(t)
	row := w.rowAt(t, 0)
	d.step(func(s *state) { s.retention.startPass(s) })
	job := d.take("free.look")
	if err := w.bucket.Delete(t.Context(), remote.SegmentKey(row)); err != nil {
		t.Fatal(err)
	}
	out := job.run(t.Context(), d.tools())
	d.trim(row.End)
	d.runAll()
	d.step(out.on)
	d.runAll()
	if v := d.View(); v.Gone != nil || v.LocalLogStart != 6 || strings.Contains(w.noise.String(), "externally") {
		t.Errorf("%+v, gone %+v: %s", v.Watermarks, v.Gone, w.noise.String())
	}
	d.end()
}

func TestRepairFromAReplicaRestoresAbortedTransactionsAndProducers(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		meta := func() *remote.SegmentMeta {
			p, _ := r.o.latest().Index.Find(2, r.o.latest().Readable())
			m, err := r.cache.Meta(r.t.Context(), p.Segment)
			r.must(err)
			return m
		}
		r.write("a=1 b=1 |")
		r.abortedWrite("c=1")
		r.write("d=1 | e=1 |")
		disk, drop := r.replica()
		defer drop()
		producers, err := disk(r.t.Context(), local.Range{From: 5, To: 5})
		r.must(err)
		r.evictAll()
		r.must(r.bucket.Delete(r.t.Context(), r.bucket.Keys("topics/")...))
		r.verifyWith(func(ctx context.Context, want local.Range) (DiskPage, error) {
			if want.From == want.To { // eviction has deleted the snapshot files
				return producers, nil
			}
			return disk(ctx, want)
		}, 0)
		r.want(0, 1, 4, 5)
		if got := meta().Producers; len(got) == 0 || string(got) != string(producers.Producers) {
			r.t.Errorf("the producer snapshot is %x, want %x", got, producers.Producers)
		}
	})
}
