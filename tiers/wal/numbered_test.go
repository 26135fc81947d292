package wal

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func withLevel2(t *testing.T, f func(r *rig)) {
	t.Helper()
	withRig(t, func(r *rig) {
		r.Extended = func() bool { return true }
		f(r)
	})
}

// peers starts the nodes of a cluster, and returns their logs of one partition.
func (r *rig) peers(n int) []*Log {
	r.Helper()
	r.PollEvery = 250 * time.Millisecond
	logs := []*Log{r.lead(r.start(), switched(0))}
	r.write(logs[0], "a")
	for len(logs) < n {
		w, err := r.open()
		r.must(err)
		logs = append(logs, w.Attach(switched(0)))
	}
	return logs
}

// slowBucket delays every write.
type slowBucket struct {
	remote.Bucket
	delay func() time.Duration

	mu   sync.Mutex
	puts int
}

func (b *slowBucket) Put(ctx context.Context, key string, body remote.Body, o remote.PutOptions) (remote.Object, error) {
	b.mu.Lock()
	b.puts++
	delay := b.delay()
	b.mu.Unlock()
	select {
	case <-time.After(delay):
		return b.Bucket.Put(ctx, key, body, o)
	case <-ctx.Done():
		return remote.Object{}, ctx.Err()
	}
}

func (r *rig) slow(delay func() time.Duration) *slowBucket {
	b := &slowBucket{Bucket: r.bucket, delay: delay}
	r.Bucket = b
	return b
}

func steady() time.Duration { return 35 * time.Millisecond }

func TestAcknowledgementNeedsNoClaimRead(t *testing.T) {
	for name, singleWriter := range map[string]bool{"conditional writes": false, "single writer": true} {
		withLevel2(t, func(r *rig) {
			if singleWriter {
				r.Bucket = singleWriterBucket{r.bucket}
			}
			l := r.lead(r.start(), switched(0))
			r.write(l, "a")
			before := r.claimReads.Load()
			r.write(l, "b", "c", "d")
			if reads := r.claimReads.Load() - before; reads != map[bool]int64{true: 3}[singleWriter] {
				r.Errorf("%s: %d claim reads for three commits", name, reads)
			}
		})
	}
}

type singleWriterBucket struct{ remote.Bucket }

func (singleWriterBucket) Caps() remote.Caps {
	return remote.Caps{ConditionalPut: true, SingleWriter: true}
}

// The old node has up to three fences' worth of entries when it gets to write again, much later.
func TestFencedNodeAcknowledgesNothing(t *testing.T) {
	for _, entries := range []int{1, fenceWidth, fenceWidth + 1, 3 * fenceWidth} {
		withLevel2(t, func(r *rig) {
			r.Ack = AckCommit // so that one object has all of the entries
			stale := r.start()
			old := r.lead(stale, switched(0))
			r.write(old, "a")
			r.must(stale.Publish(r.Context()))
			r.write(old, "b")
			r.must(stale.Publish(r.Context()))

			r.store = new(memoryStore)
			w := r.start()
			l := r.lead(w, switched(0))
			for _, v := range []string{"c", "d", "e"} {
				r.write(l, v)
				time.Sleep(2 * checkpointInterval)
			}
			for range entries {
				r.must(old.Register(r.Context(), nil))
			}
			r.wantKind(stale.Publish(r.Context()), tiers.NotLeader)
			r.wantLog(r.loseMachine(w).Attach(switched(0)), "100=a", "110=b", "120=c", "130=d", "140=e")
		})
	}
}

// Whatever the old nodes acknowledge while the fence is being built, the new owner has.
func TestTakeOverDuringWrites(t *testing.T) {
	for seed := range uint64(20) {
		withLevel2(t, func(r *rig) {
			dice := rand.New(rand.NewPCG(seed, 0))
			takeOver := time.Duration(500+dice.IntN(500)) * time.Millisecond
			r.ObjectsPerSecond, r.FlushInterval = 100, 10*time.Millisecond
			r.slow(func() time.Duration { return time.Duration(dice.IntN(120)) * time.Millisecond })
			var mu sync.Mutex
			var wg sync.WaitGroup
			acked := tiers.NoOffset
			for _, l := range r.peers(3) {
				for range 3 {
					wg.Go(func() {
						for range 200 {
							data, h := build(plain, "x")
							p, err := l.Append(r.Context(), data, h)
							if err != nil {
								return
							}
							base, _, err := p.Wait(r.Context())
							if err != nil {
								return
							}
							mu.Lock()
							acked = max(acked, base)
							mu.Unlock()
						}
					})
				}
			}
			time.Sleep(takeOver)
			r.store, r.PollEvery = new(memoryStore), 0
			end := r.start().Attach(switched(0)).Status().End
			if wg.Wait(); acked < 200 || acked >= end {
				r.Fatalf("seed %d: offset %d was acknowledged, and the new owner's log ends at %d", seed, acked, end)
			}
		})
	}
}

func TestLostResponseCountsOnlyIfTheBytesMatch(t *testing.T) {
	withLevel2(t, func(r *rig) {
		w := r.start()
		l := r.lead(w, switched(0))
		r.write(l, "a")
		r.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: numberedPrefix, Applied: true, Err: remote.ErrUnavailable})
		r.write(l, "b")
		other, _ := r.bucket.Bytes(r.newest("log/"))
		r.must(put(r.Context(), r.bucket, position{1, w.snapshot().seq + 1}.key(suffixCommit), other))
		r.rejected(r.send(l, plain, "c"), tiers.NotLeader)
	})
}

func TestEachEntryIsWrittenOnce(t *testing.T) {
	withLevel2(t, func(r *rig) {
		r.slow(steady)
		logs := r.peers(3)
		before := len(r.puts(""))
		var pending []*Pending
		for i := range 90 {
			pending = append(pending, r.send(logs[i%3], plain, strings.Repeat("x", 8000)))
			time.Sleep(17 * time.Millisecond)
		}
		time.Sleep(time.Second)
		writes := map[string]int{}
		for _, c := range r.puts("")[before:] {
			writes[c.Key]++
		}
		objects := len(r.puts(dataPrefix)) - 1
		if len(writes) > 2*objects || slices.Max(slices.Collect(maps.Values(writes))) > 1 {
			r.Errorf("%d objects took these writes: %v", objects, writes)
		}
		if reads := len(r.bucket.Calls(memory.OpGet, numberedPrefix)); reads > 2*objects {
			r.Errorf("%d objects took %d reads", objects, reads)
		}
		for _, l := range logs {
			if end := l.Status().End; end != 1010 || !finished(pending[89]) {
				r.Errorf("a node's log ends at %d", end)
			}
		}
	})
}

func TestEntryOfAFailedNodeIsPublished(t *testing.T) {
	withLevel2(t, func(r *rig) {
		logs := r.peers(2)
		r.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: numberedPrefix, Hold: make(chan struct{})})
		r.send(logs[0], plain, "b")
		time.Sleep(300 * time.Millisecond)
		crash(logs[0].w)
		r.wantLog(logs[1], "100=a")
		time.Sleep(2 * time.Second)
		r.wantLog(logs[1], "100=a", "110=b")
	})
}

func TestEntryTooLargeForAConditionalWrite(t *testing.T) {
	withLevel2(t, func(r *rig) {
		logs := r.peers(2)
		var last *Pending
		for range 20_000 {
			last = r.send(logs[0], plain, "")
		}
		r.acked(last, 200_100)
		r.must(logs[1].Sync(r.Context()))
		for _, c := range r.puts(numberedPrefix) {
			if c.If.Absent && c.Len > maxConditional || c.If.Absent != strings.HasSuffix(c.Key, suffixCommit) {
				r.Errorf("%+v", c)
			}
		}
		crash(logs[1].w)
		if end := r.loseMachine(logs[0].w).Attach(switched(0)).Status().End; end != 200_110 || len(r.puts(suffixLarge)) != 1 {
			r.Errorf("the log ends at %d after %v", end, r.puts(suffixLarge))
		}
	})
}

func TestLevelRisesWhileWriting(t *testing.T) {
	withRig(t, func(r *rig) {
		var raised atomic.Bool
		r.Extended = raised.Load
		logs := r.peers(2)
		r.acked(r.send(logs[1], plain, "b"), 110)
		if keys := r.bucket.Keys(numberedPrefix); len(keys) > 0 {
			r.Fatal("written at level 1:", keys)
		}
		raised.Store(true)
		r.acked(r.send(logs[0], plain, "c"), 120)
		r.acked(r.send(logs[1], plain, "d"), 130)
		crash(logs[1].w)
		r.wantLog(r.loseMachine(logs[0].w).Attach(switched(0)), "100=a", "110=b", "120=c", "130=d")
	})
}

// versioned counts the delete markers that listings pass.
type versioned struct {
	*memory.Bucket
	skipped int
}

func (b *versioned) List(ctx context.Context, o remote.ListOptions) iter.Seq2[remote.Object, error] {
	for _, c := range b.Calls(memory.OpDelete, "") {
		if strings.HasPrefix(c.Key, o.Prefix) && c.Key > o.StartAfter {
			b.skipped++
		}
	}
	return b.Bucket.List(ctx, o)
}

func TestListingsSkipPastDeletions(t *testing.T) {
	withLevel2(t, func(r *rig) {
		w := r.start()
		l := r.lead(w, switched(0))
		for range 30 {
			r.write(l, "a", "b", "c")
			r.must(l.Prune(r.Context(), l.Status().End, 0))
			time.Sleep(2 * time.Hour)
		}
		r.write(l, "d")
		crash(w)
		b := &versioned{Bucket: r.bucket}
		r.Bucket, r.store = b, new(memoryStore)
		_, err := Recover(r.Context(), b)
		r.must(err)
		r.wantLog(r.start().Attach(switched(0)), "1000=d")
		if deleted := len(r.bucket.Calls(memory.OpDelete, "")); b.skipped > 3 || deleted < 200 { // one for each listing
			r.Errorf("the listings passed %d of %d deleted keys", b.skipped, deleted)
		}
	})
}

func TestSlowWritesAreHedged(t *testing.T) {
	withLevel2(t, func(r *rig) {
		dice := rand.New(rand.NewPCG(1, 1))
		b := r.slow(func() time.Duration {
			if dice.IntN(50) == 0 {
				return 400 * time.Millisecond
			}
			return steady()
		})
		l := r.lead(r.start(), switched(0))
		var took []time.Duration
		for range 1000 {
			began := time.Now()
			r.write(l, "a")
			took = append(took, time.Since(began))
			time.Sleep(time.Second / 4)
		}
		slices.Sort(took)
		if p99 := took[990]; p99 >= 250*time.Millisecond || b.puts > 2200 || len(r.bucket.Keys(dataPrefix)) != 1000 {
			r.Errorf("p99 %v with %d writes and %d objects", p99, b.puts, len(r.bucket.Keys(dataPrefix)))
		}
	})
}

// The entry that creates a partition's WAL is lost, with or without a batch.
func TestLostCreateEntry(t *testing.T) {
	for _, c := range []struct {
		values []string
		lost   string
	}{{[]string{"a", "b", "c"}, "[[100,110)]"}, {[]string{"a"}, "[[100,1073741924)]"}} {
		for _, level2 := range []bool{false, true} {
			withRig(t, func(r *rig) {
				r.Extended = func() bool { return level2 }
				w := r.start()
				other := r.lead(w, switched(1))
				r.write(other, "x")
				before := len(r.puts(indexPrefix))
				r.write(r.lead(w, switched(0)), c.values...)
				r.write(other, "y")
				crash(w)
				r.must(r.bucket.Delete(r.Context(), r.puts(indexPrefix)[before].Key))
				rec, err := Recover(r.Context(), r.bucket)
				r.must(err)
				rec.Adopt(switched(0))
				if lost := fmt.Sprint(rec.Repair(switched(0).ID, 100)); lost != c.lost || rec.Err() == nil {
					r.Fatalf("lost %s (%v), want %s", lost, rec.Err(), c.lost)
				}
				r.must(rec.Save(r.Context(), r.bucket, r.claim.Add(1)))
				if l := r.lead(r.loseMachine(w), switched(0)); len(c.values) > 1 {
					r.wantLog(l, "100=", "110=b", "120=c")
				}
			})
		}
	}
}

// oneGroup is an OffsetSource with one offset. during runs after the offset was read.
type oneGroup struct {
	offset *tiers.Offset
	during func()
}

func (*oneGroup) Groups(context.Context) ([]string, error) { return []string{"g"}, nil }

func (s *oneGroup) Offsets(context.Context, string) ([]GroupOffset, error) {
	read, during := *s.offset, s.during
	if s.during = nil; during != nil {
		during()
	}
	return []GroupOffset{{Partition: switched(0).ID, Gen: 1, Offset: read, At: time.Now().UnixMilli()}}, nil
}

func TestOvertakenOffsetsAreReadAgain(t *testing.T) {
	withLevel2(t, func(r *rig) {
		logs, offset := r.peers(2), tiers.Offset(20)
		copyOn := func(l *Log, from *oneGroup, forced bool) []string {
			changed, err := l.w.CopyOffsets(r.Context(), from, map[string]bool{"g": forced}, false)
			r.must(err)
			r.must(l.w.Publish(r.Context()))
			return changed
		}
		copyOn(logs[0], &oneGroup{offset: &offset}, false)
		time.Sleep(time.Minute)
		if changed := copyOn(logs[0], &oneGroup{offset: &offset}, false); len(changed) > 0 {
			r.Error("a repeated commit was copied")
		}
		offset = 50
		copyOn(logs[0], &oneGroup{&offset, func() {
			offset = 20
			copyOn(logs[1], &oneGroup{offset: &offset}, true)
		}}, false)
		rec, err := Recover(r.Context(), r.bucket)
		r.must(err)
		if groups, complete := rec.Offsets(); !complete || groups["g"][0].Offset != 20 {
			r.Errorf("restored %v, complete=%t", groups, complete)
		}
	})
}

func TestFenceBeginsAfterTheLastWriteOfTheOldOwner(t *testing.T) {
	withLevel2(t, func(r *rig) {
		w := r.start()
		l := r.lead(w, switched(0))
		r.write(l, "a")
		r.must(Fence(r.Context(), r.bucket, func(context.Context) error { // after the listing
			r.write(l, "b", "c")
			return nil
		}))
		for i := range int64(fenceWidth) {
			key := position{1, w.snapshot().seq + 1 + i}.key(suffixCommit)
			if raw, _ := r.bucket.Bytes(key); !isFence(int64(len(raw))) {
				r.Errorf("%s is not a fence", key)
			}
		}
	})
}

// lateBucket checks a commit's condition, and writes the object only once release is closed.
type lateBucket struct {
	remote.Bucket
	holds   atomic.Bool
	release chan struct{}
}

func (b *lateBucket) Put(
	ctx context.Context, key string, body remote.Body, o remote.PutOptions,
) (remote.Object, error) {
	if _, err := b.Stat(ctx, key); o.If.Absent && b.holds.Load() && errors.Is(err, remote.ErrNotFound) {
		<-b.release
		o.If = remote.Cond{}
	}
	return b.Bucket.Put(ctx, key, body, o)
}

func TestCommitThatOverwritesAFenceIsNotAcknowledged(t *testing.T) {
	withLevel2(t, func(r *rig) {
		late := &lateBucket{Bucket: r.bucket, release: make(chan struct{})}
		r.Bucket, r.RacyWrites = late, func() bool { return true }
		old := r.lead(r.start(), switched(0))
		r.write(old, "a")
		r.write(old, "b")
		late.holds.Store(true)
		data, h := build(plain, "lost")
		p, err := old.Append(r.Context(), data, h)
		r.must(err)
		time.Sleep(time.Second)

		r.Bucket, r.store = r.bucket, new(memoryStore)
		w := r.start()
		l := r.lead(w, switched(0))
		r.write(l, "c")
		close(late.release)
		_, _, err = p.Wait(r.Context())
		r.wantKind(err, tiers.NotLeader)
		r.wantLog(r.loseMachine(w).Attach(switched(0)), "100=a", "110=b", "120=c")
	})
}
