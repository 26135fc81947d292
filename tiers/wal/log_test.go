package wal

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestPruningAdvancesByWholeExtents(t *testing.T) {
	withRig(t, func(r *rig) {
		l := r.lead(r.start(), switched(0))
		r.write(l, "a", "b", "c")
		for _, c := range [][2]tiers.Offset{{100, 100}, {116, 110}, {120, 120}, {100, 120}, {130, 130}, {500, 130}} {
			r.must(l.Prune(r.Context(), c[0], 0))
			if s := l.Status(); s.Start != c[1] || s.End != 130 || s.LogStart != 0 {
				r.Fatalf("after pruning to %d: %+v", c[0], s)
			}
			if _, err := l.Read(r.Context(), ReadRequest{From: c[1] - 1, End: 130, MinOne: true}); !errors.Is(err, ErrPruned) {
				r.Fatalf("read below the start: %v", err)
			}
		}
	})
}

func TestOnlyTheRegisteredLeaderPrunes(t *testing.T) {
	withRig(t, func(r *rig) {
		w, p := r.start(), switched(0)
		old := r.lead(w, p)
		r.write(old, "a")
		r.wantKind(w.Attach(p).Prune(r.Context(), 110, 0), tiers.StaleFence)
		r.lead(w, p) // a recreated log in the same leader epoch
		r.wantKind(old.Prune(r.Context(), 110, 0), tiers.StaleFence)
		p.LeaderEpoch++
		r.lead(w, p)
		r.wantKind(old.Register(r.Context(), nil), tiers.FencedLeaderEpoch)
		p.Seal.Offset = 90
		r.wantKind(w.Attach(p).Register(r.Context(), nil), tiers.Conflict)
		r.wantLog(old, "100=a")
	})
}

func TestPurgeFencesTheOldLogAndKeepsSequences(t *testing.T) {
	withRig(t, func(r *rig) {
		w, purged := r.start(), switched(0)
		old := r.lead(w, purged)
		r.acked(r.send(old, producer(0), "a"), 100)
		late := r.send(old, producer(10), "late")
		purged.Gen, purged.LeaderEpoch, purged.Seal = 2, 4, seal.State{Phase: seal.Native, Epoch: 4}
		l := r.lead(w, purged)
		r.rejected(late, tiers.HistoryChanged)
		r.rejected(r.send(l, producer(20), "c"), tiers.OutOfOrderSequence)
		r.acked(r.send(l, producer(10), "b"), 0)
		r.wantKind(old.Prune(r.Context(), 110, 110), tiers.HistoryChanged)
		crash(w)
		r.wantLog(r.lead(r.start(), purged), "0=b") // repeating the purge's registration keeps new records
	})
}

func TestLogClosedForAResealRejectsWritesAfterARebuild(t *testing.T) {
	for _, next := range []tiers.Offset{90, 100} { // the request is repeated, or abandoned
		withRig(t, func(r *rig) {
			w, p := r.start(), switched(0)
			r.lead(w, p)
			p.LeaderEpoch, p.Seal.Offset = 4, 90
			r.must(w.CloseForReseal(r.Context(), p))
			w = r.loseMachine(w)
			old := w.Attach(switched(0))
			r.rejected(r.send(old, plain, "x"), tiers.NotLeader)
			r.rejected(r.send(w.Attach(p), plain, "x"), tiers.NotLeader)
			r.wantKind(old.Register(r.Context(), nil), tiers.FencedLeaderEpoch)
			r.must(w.CloseForReseal(r.Context(), p))
			p.Seal.Offset = next
			r.acked(r.send(r.lead(w, p), plain, "a"), next)
			p.LeaderEpoch, p.Seal.Offset = 5, 85
			r.wantKind(w.CloseForReseal(r.Context(), p), tiers.InvalidRequest)
		})
	}
}

func TestObjectsAreDeletedLast(t *testing.T) {
	withRig(t, func(r *rig) {
		w, other := r.start(), switched(0)
		other.ID.Topic[0]++
		a, b := r.lead(w, switched(0)), r.lead(w, other)
		r.send(a, plain, "a")
		r.write(b, "b")
		want := func(n int, when string) {
			if time.Sleep(time.Hour); len(r.bucket.Keys(dataPrefix)) != n {
				r.Fatalf("%s: objects %q", when, r.bucket.Keys(dataPrefix))
			}
		}
		r.must(a.Prune(r.Context(), 110, 0))
		want(1, "another partition uses it")
		r.bucket.Add(memory.Fault{Ops: memory.OpPut, Sticky: true, Err: remote.ErrUnavailable})
		r.must(w.DropTopic(r.Context(), other.ID.Topic))
		want(1, "a rebuild would still need it")
		crash(w)
		r.bucket.Clear()
		r.start()
		r.claim.Add(1)
		want(1, "the claim was lost")
		r.start()
		want(0, "released")
	})
}

func TestUncommitted(t *testing.T) {
	withRig(t, func(r *rig) {
		w := r.start()
		r.write(r.lead(w, switched(0)), "a")
		for _, key := range []string{objectID{1}.key(), dataPrefix + "notes.txt"} {
			r.must(put(r.Context(), r.bucket, key, []byte("x")))
		}
		if got, listed, err := w.Uncommitted(r.Context()); err != nil || listed != 2 || len(got) != 1 || got[0].Key != (objectID{1}).key() {
			r.Fatal(got, listed, err)
		}
	})
}

func TestReadLimits(t *testing.T) {
	withRig(t, func(r *rig) {
		w, value := r.start(), strings.Repeat("x", 40_000) // the third batch spans two blocks
		l := r.lead(w, switched(0))
		r.send(l, plain, value)
		r.send(l, plain, value)
		r.acked(r.send(l, plain, value), 120)
		l = r.loseMachine(w).Attach(switched(0))
		for _, c := range []struct {
			ReadRequest
			first   tiers.Offset
			batches int
		}{
			{ReadRequest{From: 100, End: 130, MinOne: true, CachedOnly: true}, 0, 0},
			{ReadRequest{From: 115, End: 130, MaxBytes: 2 << 20}, 110, 2},
			{ReadRequest{From: 100, End: 120, MaxBytes: 2 << 20, CachedOnly: true}, 100, 2},
			{ReadRequest{From: 100, End: 130, MaxBytes: 500_000}, 100, 1},
			{ReadRequest{From: 119, End: 130, MinOne: true}, 110, 1},
			{ReadRequest{From: 100, End: 130, MaxBytes: 10}, 0, 0},
			{ReadRequest{From: 130, End: 130, MinOne: true}, 0, 0},
		} {
			data, err := l.Read(r.Context(), c.ReadRequest)
			if h, _ := batch.Parse(data); err != nil || h.BaseOffset != c.first || len(data) != c.batches*int(h.Size()) {
				r.Errorf("%+v: %d bytes from offset %d, %v", c, len(data), h.BaseOffset, err)
			}
		}
	})
}

func TestCorruptBatchIsNeverServed(t *testing.T) {
	withRig(t, func(r *rig) {
		w := r.start()
		r.write(r.lead(w, switched(0)), "a", "b", "c")
		l, key := r.loseMachine(w).Attach(switched(0)), r.puts(dataPrefix)[1].Key
		r.must(r.bucket.FlipBit(key, 100))
		one, _ := build(plain, "a")
		if data, err := l.Read(r.Context(), ReadRequest{From: 100, End: 130, MaxBytes: 1 << 20}); err != nil || len(data) != len(one) {
			r.Fatalf("%d bytes, %v: want the batch before the corrupt one", len(data), err)
		}
		_, err := l.Read(r.Context(), ReadRequest{From: 110, End: 130, MaxBytes: 1 << 20})
		r.wantKind(err, tiers.StorageFailed)
		r.must(r.bucket.FlipBit(key, 100))
		r.wantLog(l, "100=a", "110=b", "120=c")
	})
}

func TestRegisterRejectsAnotherSeal(t *testing.T) {
	withRig(t, func(r *rig) {
		w, p := r.start(), switched(0)
		r.lead(w, p)
		p.LeaderEpoch, p.Seal.Offset = 4, 90
		r.wantKind(w.Attach(p).Register(r.Context(), nil), tiers.Conflict)
	})
}

func TestIndexIsBounded(t *testing.T) {
	withRig(t, func(r *rig) {
		w := r.start()
		w.maxExtents = 2
		busy, quiet := r.lead(w, switched(0)), r.lead(w, switched(1))
		for i := 1; i <= 9; i++ {
			if r.write(busy, "a"); busy.Status().Crowded != (i > 2) || quiet.Status().Crowded {
				r.Fatalf("%d extents: %+v, %+v", i, busy.Status(), quiet.Status())
			}
		}
		data, h := build(plain, "a")
		_, err := busy.Append(r.Context(), data, h)
		r.wantKind(err, tiers.StorageFailed)
		r.write(quiet, "b")
		r.must(busy.Prune(r.Context(), 190, 0))
		r.write(busy, "c")
	})
}

// Each partition reads as far as it may before the next one runs, which is the worst order.
func TestBacklogIsDownloadedOnce(t *testing.T) {
	withRig(t, func(r *rig) {
		const objects = 40
		r.CacheBytes = 16 << 10
		w, logs := r.start(), make([]*Log, 8)
		for i := range logs {
			logs[i] = r.lead(w, switched(int32(i)))
		}
		for range objects {
			for _, l := range logs[1:] {
				r.send(l, plain, "a")
			}
			r.write(logs[0], "a")
		}
		w = r.loseMachine(r.loseMachine(w))
		next, end := map[*Log]tiers.Offset{}, tiers.Offset(100+10*objects)
		for i := range logs {
			l := w.Attach(switched(int32(i)))
			next[l] = 100
			l.Turn(100, end)
		}
		for round := 0; len(next) > 0 && round < objects; round++ {
			for l := range next {
				for to := l.Turn(next[l], end); to > next[l]; to = l.Turn(next[l], end) {
					_, err := l.Read(r.Context(), ReadRequest{From: next[l], End: to, MaxBytes: 1 << 20})
					r.must(err)
					next[l] = to
				}
				if next[l] == end {
					delete(next, l)
				}
			}
		}
		if reads := len(r.bucket.Calls(memory.OpReadAt, dataPrefix)); len(next) > 0 || reads != objects {
			r.Fatalf("%d reads of %d objects; %d partitions did not finish", reads, objects, len(next))
		}
	})
}
