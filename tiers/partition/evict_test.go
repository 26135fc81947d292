package partition

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// freeable is a partition with three segments in both tiers that are over the local
// limit since just now.
func freeable(t *testing.T) (w *world, d *driven, clock *time.Time) {
	t.Helper()
	clock = new(time.Time)
	w = clocked(t, clock, keep(func(r *Retention) { r.Local.Age = time.Hour }))
	d = w.drive()
	for range 3 {
		d.stamped(hour, 1)
	}
	d.runAll()
	if d.on() != 0 || d.View().RemoteEnd != 6 {
		t.Fatalf("%+v", d.View().Watermarks)
	}
	*clock = clock.Add(2 * time.Hour)
	return w, d, clock
}

// rowAt is the finished row that begins at base.
func (w *world) rowAt(t *testing.T, base tiers.Offset) tiers.RemoteSegment {
	t.Helper()
	for _, row := range w.rows.byID {
		if row.Base == base && row.State == tiers.CopyFinished {
			return row
		}
	}
	t.Fatalf("no row at %d: %v", base, w.rows.list())
	return tiers.RemoteSegment{}
}

// discard deletes an object of a segment, as an external process would.
func (w *world) discard(t *testing.T, key string) {
	t.Helper()
	if err := w.bucket.Delete(t.Context(), key); err != nil {
		t.Fatal(err)
	}
}

// TestEvictionVerifiesTheCopy: a segment whose objects were deleted or replaced externally stays on
// disk until it is uploaded again, and this is reported.
func TestEvictionVerifiesTheCopy(t *testing.T) {
	for name, harm := range map[string]func(*world, tiers.RemoteSegment){
		"no records":         func(w *world, row tiers.RemoteSegment) { w.discard(t, remote.SegmentKey(row)) },
		"no metadata object": func(w *world, row tiers.RemoteSegment) { w.discard(t, remote.MetaKey(row)) },
		"other records": func(w *world, row tiers.RemoteSegment) {
			if _, err := w.bucket.Put(t.Context(), remote.SegmentKey(row), remote.BytesBody([]byte("short")), remote.PutOptions{}); err != nil {
				t.Fatal(err)
			}
		},
		"a flipped bit in the metadata object": func(w *world, row tiers.RemoteSegment) {
			key := remote.MetaKey(row)
			raw, err := readObject(t.Context(), w.bucket, key, row.MetaSize)
			if err != nil {
				t.Fatal(err)
			}
			raw[len(raw)/2] ^= 1
			if _, err := w.bucket.Put(t.Context(), key, remote.BytesBody(raw), remote.PutOptions{}); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, d, _ := freeable(t)
			want := readAll(t, d.Owner, ReadUncommitted)
			lost := w.rowAt(t, 2)
			harm(w, lost)
			d.step(func(s *state) { s.retention.startPass(s) })
			d.run("free.look")
			if v := d.View(); v.LocalLogStart != 2 || v.RemoteEnd != 2 || v.Gone == nil || v.Gone.Base != 2 {
				t.Fatalf("%+v, gone %+v", v.Watermarks, v.Gone)
			}
			if !strings.Contains(w.noise.String(), "deleted or modified externally") {
				t.Error("the problem was not logged")
			}
			d.runAll()
			if again := w.rowAt(t, 2); again.ID == lost.ID {
				t.Error("it was not copied again")
			}
			w.wantBucket(t, 3)
			if v := d.View(); v.LocalLogStart != 6 || v.RemoteEnd != 6 {
				t.Errorf("%+v", v.Watermarks)
			}
			if got := readAll(t, d.Owner, ReadUncommitted); !maps.Equal(got, want) {
				t.Errorf("records %v, want %v", got, want)
			}
			d.end()
		})
	}
}

// TestFreeCosts: three requests for each segment. The copy that a newer program made is none
// that is damaged: it is left alone, and the disk's too.
func TestFreeCosts(t *testing.T) {
	w, d, _ := freeable(t)
	newer := w.rowAt(t, 4)
	raw, err := readObject(t.Context(), w.bucket, remote.MetaKey(newer), newer.MetaSize)
	if err != nil {
		t.Fatal(err)
	}
	raw[4]++ // the format's major version
	binary.BigEndian.PutUint32(raw[len(raw)-4:], remote.CRC32C(raw[:len(raw)-4]))
	if _, err := w.bucket.Put(t.Context(), remote.MetaKey(newer), remote.BytesBody(raw), remote.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	before := len(w.bucket.Calls(memory.OpAny, ""))
	d.step(func(s *state) { s.retention.startPass(s) })
	d.run("free.look")
	if n := len(w.bucket.Calls(memory.OpAny, "")) - before; n != 3*3 {
		t.Errorf("%d requests", n)
	}
	if v := d.View(); v.LocalLogStart != 4 || v.RemoteEnd != 6 || v.Gone != nil {
		t.Errorf("%+v, gone %+v", v.Watermarks, v.Gone)
	}
	d.end()
}

// TestFreeWaitsForTheBucket: a segment whose copy could not be verified stays on disk and is
// evicted later. The rows also stay unchanged while the claim on the bucket is unverified.
func TestFreeWaitsForTheBucket(t *testing.T) {
	w, d, clock := freeable(t)
	w.bucket.Add(memory.Fault{Ops: memory.OpStat, Skip: 1, Sticky: true, Err: remote.ErrUnavailable})
	wantKind(t, d.retain(), tiers.RemoteUnavailable)
	if v := d.View(); v.LocalLogStart != 2 || v.RemoteEnd != 6 || v.Gone != nil {
		t.Fatalf("%+v, gone %+v", v.Watermarks, v.Gone)
	}
	w.bucket.Clear()
	*clock = clock.Add(2 * jobs.FirstDelay)
	d.step((*state).onTick)
	d.runAll()
	if v := d.View(); v.LocalLogStart != 6 {
		t.Fatalf("%+v", v.Watermarks)
	}
	d.end()

	w, d, _ = freeable(t)
	rows := w.rows.list()
	w.discard(t, remote.SegmentKey(w.rowAt(t, 0)))
	d.deps.MayDelete = func(context.Context) error { return errors.New("the claim belongs to another node") }
	if err := d.retain(); err == nil || d.on() != 0 || strings.Join(w.rows.list(), ",") != strings.Join(rows, ",") {
		t.Errorf("%v; disk from %d on, rows %v", err, d.on(), w.rows.list())
	}
	d.end()
}

// TestEvictionRechecksState: changes during the verification take effect: a copy that is being
// deleted, and settings that retain more.
func TestEvictionRechecksState(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(w *world, s *state)
		from      tiers.Offset
	}{
		"removed": {func(w *world, s *state) {
			s.catalog.Condemn(w.rowAt(t, 2), catalog.ReasonGone)
		}, 2},
		"kept": {func(w *world, s *state) {
			w.config.Retention = keep(func(*Retention) {})
			if err := s.onConfigure(w.config); err != nil {
				t.Error(err)
			}
		}, 0},
	} {
		w, d, _ := freeable(t)
		d.step(func(s *state) { s.retention.startPass(s) })
		out := d.take("free.look").run(t.Context(), d.tools())
		d.step(func(s *state) { c.meanwhile(w, s) })
		if d.step(out.on); d.on() != c.from {
			t.Errorf("%s: the disk begins at %d, want %d", name, d.on(), c.from)
		}
		d.end()
	}
	_, d, _ := freeable(t)
	d.step(func(s *state) { s.evictor.evictTo(s, 3) }) // in the middle of a segment
	if d.runAll(); d.on() != 2 {
		t.Errorf("the disk begins at %d, want 2", d.on())
	}
	d.end()
}

// TestFreeKeepsPartialCopy: a copy that is gone in part is not removed while the disk
// does not have the same records: what is left of it may be the last of them.
func TestFreeKeepsPartialCopy(t *testing.T) {
	w, d, _ := freeable(t)
	row := w.rowAt(t, 0)
	w.discard(t, remote.MetaKey(row))
	f, err := w.fs.OpenFile("/data/orders-0/h1/00000000000000000000.log", 2, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte{0xff}, row.Size-1); err != nil {
		t.Fatal(err)
	}
	if err := d.retain(); err == nil || d.on() != 0 || d.View().Gone == nil {
		t.Errorf("%v; disk from %d on", err, d.on())
	}
	if _, err := w.bucket.Stat(t.Context(), remote.SegmentKey(row)); err != nil || w.rowAt(t, 0).ID != row.ID {
		t.Errorf("the records went, too: %v; %v", err, w.rows.list())
	}
	d.end()
}

// TestFreeOfAFollower: a follower keeps what may be the last copy, and changes no rows.
func TestFreeOfAFollower(t *testing.T) {
	c := newCluster(t, 2)
	defer c.end()
	l, f := c.nodes[1], c.nodes[2]
	l.fill(4)
	c.sync(2)
	l.roll()
	l.runAll()
	c.sync(2)
	f.roll()
	row := l.w.rowAt(t, 0)
	l.w.discard(t, remote.SegmentKey(row))
	f.step(func(s *state) { s.catalog.Invalidate() })
	f.runAll()
	f.step(func(s *state) { s.evictor.evictTo(s, 4) })
	f.runAll()
	if v := f.View(); f.on() != 0 || v.Gone == nil || v.RemoteEnd != 4 || l.w.rowAt(t, 0).ID != row.ID {
		t.Errorf("disk from %d on, gone %+v, rows %v", f.on(), v.Gone, l.w.rows.list())
	}
}

// TestRestartVerifiesTheCopy: a follower that must restart at the end of the remote log keeps its
// local records while the bucket lacks them.
func TestRestartVerifiesTheCopy(t *testing.T) {
	c := newCluster(t, 2)
	defer c.end()
	l := c.nodes[1]
	l.fill(2)
	c.sync(2)
	old := c.nodes[2].w.fs.SyncedCopy()
	l.roll()
	l.fill(2)
	c.sync(2)
	l.roll()
	l.runAll()
	l.step(func(s *state) { s.evictor.evictTo(s, 4) })
	l.runAll()
	c.crash(2, func(*mem.FS) *mem.FS { return old }) // like a replica that has been offline since then
	l.w.discard(t, remote.SegmentKey(l.w.rowAt(t, 0)))
	r := c.sendFetch(2, 1<<20)
	wantKind(t, r.err, tiers.OffsetMoved)
	if f, err := c.nodes[2], c.take(2, r); !errors.Is(err, upload.ErrGone) || f.View().LogEnd != 2 || f.on() != 0 {
		t.Errorf("%v; %+v", err, f.View().Watermarks)
	}
}

// TestOpenVerifiesTheCopy: neither a disk that has lost its tail nor one with a file that
// was changed gives up what the bucket does not have.
func TestOpenVerifiesTheCopy(t *testing.T) {
	t.Run("lost tail", func(t *testing.T) {
		w := newWorld(t)
		d := w.drive()
		d.fill(2)
		old := w.fs.SyncedCopy()
		d.roll()
		d.fill(2)
		d.roll()
		d.runAll()
		d.end()
		w.discard(t, remote.SegmentKey(w.rowAt(t, 0)))
		w.crash(old)
		w.wantUploadedAtOpen(t, 4)
	})
	t.Run("changed file", func(t *testing.T) {
		w := newWorld(t)
		d := w.drive()
		for range 3 {
			d.fill(2)
			d.roll()
		}
		d.runAll()
		d.end()
		w.discard(t, remote.SegmentKey(w.rowAt(t, 0)))
		w.stop()
		w.id.Epoch++
		for _, suffix := range []string{".log", ".index", ".timeindex"} {
			if err := w.fs.Remove("/data/orders-0/h1/00000000000000000002" + suffix); err != nil {
				t.Fatal(err)
			}
		}
		w.start()
		if _, err := Open(t.Context(), w.id, w.config, w.deps(NewPool(1))); !errors.Is(err, upload.ErrGone) {
			t.Fatal(err)
		}
	})
}

func readObject(ctx context.Context, b remote.Bucket, key string, size int64) ([]byte, error) {
	raw := make([]byte, size)
	if n, err := b.ReadAt(ctx, key, raw, 0); n < len(raw) {
		return nil, err
	}
	return raw, nil
}
