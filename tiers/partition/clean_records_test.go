package partition

// Record policies and erase requests.

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
)

// recordPolicy is a policy that can replace records and asks for newer counts.
type recordPolicy struct {
	verdictFunc
	decide func(*plugins.Batch, plugins.Record) plugins.Verdict
}

func (p recordPolicy) OpenCompactor(context.Context, Policy, tiers.TopicPartition, PolicyRole) (Compactor, error) {
	return p, nil
}

func (recordPolicy) Manifest() plugins.Manifest {
	return plugins.Manifest{Needs: plugins.Needs{Newer: true}}
}

func (p recordPolicy) Compact(b *plugins.Batch) (out []plugins.Verdict, _ error) {
	for _, r := range b.Records {
		out = append(out, p.decide(b, r))
	}
	return out, nil
}

func (r *cleanRig) useRecordPolicy(decide func(*plugins.Batch, plugins.Record) plugins.Verdict) {
	earlier := r.tweak
	r.tweak = func(d *Deps) { earlier(d); d.Cleaner.Policies = recordPolicy{decide: decide} }
	r.config.Compaction.Policy = Policy{Module: "test"}
	r.restart()
}

func replaceValue(v string) plugins.Verdict {
	return plugins.Verdict{Replace: &plugins.Replacement{Value: []byte(v)}}
}

// wantValues checks the records, each written as OFFSET:VALUE.
func (r *cleanRig) wantValues(want string) {
	r.t.Helper()
	var got []string
	for _, rec := range r.records() {
		got = append(got, fmt.Sprintf("%d:%s", rec.Offset, rec.Value))
	}
	if strings.Join(got, " ") != want {
		r.t.Fatalf("the log has %v, want %s", got, want)
	}
}

func (r *cleanRig) abortedWrite(script string) {
	const producer = 1
	r.writeAs(batch.Builder{ProducerID: producer, Transactional: true}, script)
	r.inject(batch.Builder{ProducerID: producer, Transactional: true, Control: true, BaseSequence: 1},
		[]Record{{Key: []byte{0, 0, 0, 0}, Value: make([]byte, 6)}})
}

func TestPolicyOnAnUncompactedTopic(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		r.config.Compaction.Uncompacted, r.config.Compaction.DeleteRetention = true, 0
		r.useRecordPolicy(func(b *plugins.Batch, rec plugins.Record) plugins.Verdict {
			if rec.Superseded || b.Flags&plugins.BatchUncompacted == 0 {
				r.t.Errorf("flags %b, record %+v", b.Flags, rec)
			}
			return plugins.Verdict{Drop: string(rec.Value) == "drop"}
		})
		r.write("a=1 a=2 | a _=1 | _=drop,a=drop,b=1 |")
		r.abortedWrite("a=drop")
		r.write("|")
		for _, written := range []int{1, 0, 0} {
			if res := r.compact(); res.Written != written || res.Replaced != written || res.Kept != 5 || res.PolicyDropped != int64(2*written) {
				r.t.Fatalf("%+v", res)
			}
			r.wantValues("0:1 1:2 2: 3:1 6:1")
			time.Sleep(time.Hour)
		}
		if res, _ := r.o.Read(r.t.Context(), readAt(7)); len(values(r.t, res.Records)) != 2 {
			r.t.Errorf("the aborted record and its marker: %v", values(r.t, res.Records))
		}
		res, err := r.o.ExplainCompaction(r.t.Context(), CompactionQuery{Offset: new(tiers.Offset(3))})
		if err != nil || len(res.Records) != 1 || res.Records[0].Drop {
			r.t.Errorf("a keyless record: %+v, %v", res, err)
		}
	})
}

func TestNewerCounts(t *testing.T) {
	for _, mapBytes := range []int64{1 << 20, 84} { // all keys, or two
		for _, uncompacted := range []bool{false, true} {
			onTier(t, "both", func(r *cleanRig) {
				r.limits.MapBytes, r.config.Compaction.Uncompacted, r.config.Compaction.MaxDropPercent = mapBytes, uncompacted, 100
				r.useRecordPolicy(func(_ *plugins.Batch, rec plugins.Record) plugins.Verdict {
					if rec.Newer >= 3 {
						return plugins.Verdict{Drop: true}
					}
					return replaceValue(fmt.Sprint("n", rec.Newer))
				})
				r.write("a=1,b=1,a=2 c=1 | a=3 d=1,b=2 |")
				r.abortedWrite("b=3")
				r.write("a=4 e=1 |")
				r.compact()
				r.wantValues("1:n1 2:n2 3:n0 4:n1 5:n0 6:n0 9:n0 10:n0")
			})
		}
	}
}

func TestReplacementChangesOnlyValuesAndHeaders(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		published := 0
		r.publish = func(context.Context) error { published++; return nil }
		r.useRecordPolicy(func(_ *plugins.Batch, rec plugins.Record) plugins.Verdict {
			if rec.Key[0] != 's' {
				return plugins.Verdict{}
			}
			return plugins.Verdict{Replace: &plugins.Replacement{Value: []byte("redacted"), SetHeaders: true, Headers: []plugins.Header{{Key: "h"}}}}
		})
		for codec := batch.None; codec <= batch.Zstd; codec++ {
			r.writeAs(batch.Builder{Codec: codec, ProducerID: 5 + int64(codec)}, fmt.Sprintf("a%d=1@9,s%[1]d=secret@5,b%[1]d=1@7", codec))
		}
		r.write("| c=1 |")
		want := r.records()
		for i := range want {
			if want[i].Key[0] == 's' {
				want[i].Value, want[i].Headers = []byte("redacted"), []RecordHeader{{Key: "h"}}
			}
		}
		dry, err := r.o.ExplainCompaction(r.t.Context(), CompactionQuery{Key: []byte("s1")})
		if d := dry.Records; err != nil || len(d) != 1 || string(d[0].Before.Value) != "secret" || string(d[0].After.Value) != "redacted" {
			r.t.Fatalf("%+v, %v", dry, err)
		}
		for _, replaced := range []int64{5, 0} {
			res := r.compact()
			if r.restart(); res.PolicyReplaced != replaced || fmt.Sprintf("%#v", r.records()) != fmt.Sprintf("%#v", want) {
				r.t.Fatalf("after %+v the records are %v, want %v", res, r.records(), want)
			}
		}
		if published == 0 && r.tier != "local" {
			r.t.Error("no snapshot has the replacement")
		}
	})
}

// The sources of a rewrite can be deleted before the pass ends, or before it is retried.
func TestReplacementIsPublishedAndAnnounced(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		var calls []string
		failing := true
		r.publish = func(context.Context) error {
			if calls = append(calls, "snapshot"); failing && len(calls) > 3 {
				return errors.New("the bucket is unreachable")
			}
			return nil
		}
		earlier := r.tweak
		r.tweak = func(d *Deps) {
			earlier(d)
			d.Cleaner.MarkRewritten = func(context.Context, tiers.TopicID) error { calls = append(calls, "mark"); return nil }
			d.Cleaner.Announce = func(context.Context, tiers.PartitionID) error { calls = append(calls, "announce"); return nil }
		}
		r.config.Compaction.MaxDropPercent, r.config.Retention.Delay, r.limits.CheckInterval = 100, 0, 1000*time.Hour
		r.useRecordPolicy(func(*plugins.Batch, plugins.Record) plugins.Verdict { return replaceValue("x") })
		r.write("a=1 b=1 |")
		if _, err := r.o.Compact(r.t.Context()); err == nil || strings.Join(calls, " ") != "mark snapshot announce snapshot" {
			r.t.Fatalf("the first pass: %v, %v", calls, err)
		}
		r.config.Rewritten = true
		r.must(r.o.Configure(r.t.Context(), r.config))
		time.Sleep(time.Hour)
		calls, failing = nil, false
		r.compact()
		if strings.Join(calls, " ") != "announce snapshot" {
			r.t.Errorf("the retry: %v", calls)
		}
		r.wantValues("0:x 1:x")
	})
}

func TestRewriteWaitsForTheMarkOfAnotherPartition(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		r.publish = func(context.Context) error { return errors.New("the bucket is unreachable") }
		r.config.Compaction.MaxDropPercent, r.limits.CheckInterval = 100, 1000*time.Hour
		r.useRecordPolicy(func(*plugins.Batch, plugins.Record) plugins.Verdict { return replaceValue("x") })
		r.write("a=1 b=1 |")
		r.config.Rewritten = true
		r.must(r.o.Configure(r.t.Context(), r.config))
		if _, err := r.o.Compact(r.t.Context()); err == nil {
			r.t.Fatal("the pass succeeded")
		}
		r.wantValues("0:1 1:1")
	})
}

func TestLimitsCoverReplacements(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		r.limits.CheckInterval, r.config.Compaction.Probation = 7*time.Second, 15*time.Minute
		r.useRecordPolicy(func(*plugins.Batch, plugins.Record) plugins.Verdict { return replaceValue("x") })
		r.write("a=1 b=1 |")
		if _, err := r.o.Compact(r.t.Context()); !errors.Is(err, plugins.ErrDropLimit) {
			r.t.Fatal(err)
		}
		r.config.Compaction.MaxDropPercent = 100
		r.restart()
		time.Sleep(14 * time.Minute)
		r.wantValues("0:1 1:1")
		time.Sleep(2 * time.Minute)
		r.wantValues("0:x 1:x")
	})
}

func TestInvalidReplacementsChangeNothing(t *testing.T) {
	calls := 0
	for want, decide := range map[string]func(plugins.Record) plugins.Verdict{
		"gives a tombstone a value": func(plugins.Record) plugins.Verdict { return replaceValue("x") },
		"selects the survivor": func(plugins.Record) plugins.Verdict {
			return plugins.Verdict{Replace: &plugins.Replacement{SetHeaders: true}}
		},
		"in one call and not in another": func(plugins.Record) plugins.Verdict {
			if calls++; calls == 1 {
				return replaceValue("x")
			}
			return plugins.Verdict{}
		},
	} {
		onTier(t, "both", func(r *cleanRig) {
			r.config.Compaction.ByHeader = "version"
			r.useRecordPolicy(func(_ *plugins.Batch, rec plugins.Record) plugins.Verdict { return decide(rec) })
			r.write("a=1@1 b@1 c=1@1 |")
			if _, err := r.o.Compact(r.t.Context()); !strings.Contains(fmt.Sprint(err), want) {
				r.t.Errorf("want %q: %v", want, err)
			}
			r.wantValues("0:1 1: 2:1")
			r.wantNoGarbage()
		})
	}
}

func TestK13NewestRecordStays(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		r.limits.CheckInterval = 7 * time.Second
		r.restart()
		r.write("a=1,b=1 b |")
		time.Sleep(3 * time.Hour)
		r.want(0, 2)
		status, err := r.o.CompactionStatus(r.t.Context())
		if err != nil || time.Since(status.Last.At) < time.Hour {
			r.t.Fatalf("the idle partition is still being compacted: %+v, %v", status, err)
		}
		r.restart()
		time.Sleep(time.Minute)
		r.write("c=1")
		time.Sleep(time.Minute)
		r.want(0, 3)
	})
}

func TestPollLastCountsRecords(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		r.usePolicy(func(rec plugins.Record) (bool, error) { return string(rec.Value) == "drop", nil })
		for i := range 90 {
			var records []string
			for k := range 100 {
				value := "keep"
				if o := 100*i + k; o >= 3000 && o != 7000 && o != 8998 {
					value = "drop"
				}
				records = append(records, fmt.Sprintf("%d.%d=%s", i, k, value))
			}
			r.write(strings.Join(records, ","))
		}
		r.abortedWrite("a=1")
		r.write("|")
		r.compact()
		for count, first := range map[int]tiers.Offset{1: 8998, 2: 7000, 3: 2999, 50: 2952, 3002: 0, 5000: 0} {
			res, err := r.o.Poll(r.t.Context(), PollRequest{From: PollLast, Count: count, MaxBytes: 1 << 24})
			if err != nil || len(res.Records) != min(count, 3002) || res.Records[0].Offset != first {
				r.t.Errorf("the last %d: %d records, %v", count, len(res.Records), err)
			}
		}
	})
}

// eraseBound selects the keys that begin with x.
func (r *cleanRig) eraseBound() Erased {
	bound, err := r.o.EraseBound(r.t.Context())
	r.must(err)
	return Erased{EraseBound: bound, Match: func(key []byte) bool { return strings.HasPrefix(string(key), "x") }}
}

// erase runs the steps of a request, and then searches the disk and the bucket for the value "secret".
func (r *cleanRig) erase(e Erased) int64 {
	r.t.Helper()
	ctx := r.t.Context()
	n, err := r.o.EraseKeys(ctx, e)
	r.must(err)
	for began, scanned := time.Now(), map[tiers.SegmentID]tiers.Offset{}; ; time.Sleep(5 * time.Second) {
		_, err := r.o.DropErasedSegments(ctx, r.o.View().LogStart, r.o.EraseEnd(e.EraseBound))
		if err = errors.Join(err, r.o.DropErasedObjects(ctx, e, scanned)); err == nil {
			break
		}
		if time.Since(began) > 10*time.Minute {
			r.t.Fatal(err)
		}
	}
	for _, key := range r.bucket.Keys("") {
		if data, _ := r.bucket.Bytes(key); strings.Contains(string(data), "secret") {
			r.t.Errorf("object %s has an erased record", key)
		}
	}
	files, err := r.fs.ReadDir("/data/orders-0/h1")
	r.must(err)
	for _, f := range files {
		if data, _ := fsys.ReadFile(r.fs, "/data/orders-0/h1/"+f.Name()); strings.Contains(string(data), "secret") {
			r.t.Errorf("file %s has an erased record", f.Name())
		}
	}
	return n
}

func TestK15EraseRemovesExactlyTheEarlierRecords(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		r.config.Compaction = Compaction{}
		r.restart()
		r.write("x1=secret,a=1 | b=1 _=1 | x2 a=2 |")
		r.abortedWrite("x1=secret")
		r.writeAs(batch.Builder{ProducerID: 5}, "x1=secret")
		e := r.eraseBound()
		r.write("x1=later")
		if n, err := r.o.CountKeys(r.t.Context(), e.Match); n != 5 || err != nil {
			r.t.Errorf("the dry run counts %d records: %v", n, err)
		}
		if n := r.erase(e); n != 4 {
			r.t.Errorf("%d records were erased", n)
		}
		r.restart()
		r.wantValues("1:1 2:1 3:1 5:2 9:later")
		for row := range r.o.latest().Index.All() {
			// The row of a replaced segment can outlast its objects.
			if row.State == tiers.CopyFinished && (row.Generation == 0) != (row.Base == 2) {
				r.t.Errorf("only segments with a match are rewritten: %+v", row)
			}
		}
		res, err := r.o.Read(r.t.Context(), readAt(7))
		r.must(err)
		var kept []string
		for b := range batch.Split(res.Records) { // a corrupt batch changes the list
			kept = append(kept, fmt.Sprint(b.ProducerID, b.Control(), b.Count))
		}
		if got := strings.Join(kept, ","); got != "1 true 1,5 false 0,-1 false 1" {
			r.t.Errorf("the marker and the producer's last batch: %s", got)
		}
	})
}

func TestEraseCoversBytesThatNoReaderSees(t *testing.T) {
	for _, trim := range []tiers.Offset{1, 3, 4, 5} { // within a segment, at its end, in the active one, everything
		onEveryTier(t, func(r *cleanRig) {
			r.config.Compaction, r.config.Retention.Envelope.Grace = Compaction{}, 1000*time.Hour
			r.restart()
			r.write("x=secret a=1 b=1 | x=secret c=1")
			_, err := r.o.DeleteRecords(r.t.Context(), trim)
			r.must(err)
			r.id.LogStart = trim
			r.restart() // the new owner takes the trimmed segment for one that a policy expired
			r.erase(r.eraseBound())
			r.wantValues(map[tiers.Offset]string{1: "1:1 2:1 4:1", 3: "4:1", 4: "4:1"}[trim])
		})
	}
}

func TestEraseDeletesOrphansWithAMatch(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		r.write("x=secret a=1 | b=1 |")
		var innocent string
		for row := range r.o.latest().Index.All() {
			data, _ := r.bucket.Bytes(remote.SegmentKey(row))
			row.ID[0] ^= 0xff
			_, err := r.bucket.Put(r.t.Context(), remote.SegmentKey(row), remote.BytesBody(data), remote.PutOptions{})
			r.must(err)
			if row.Base > 0 {
				innocent = remote.SegmentKey(row)
			}
		}
		r.erase(r.eraseBound())
		if _, ok := r.bucket.Bytes(innocent); !ok {
			r.t.Error("an orphan without an erased record was deleted")
		}
	})
}

func TestEraseWaitsForTransactionsAndHolds(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		r.writeAs(batch.Builder{ProducerID: 1, Transactional: true}, "x=secret")
		e := r.eraseBound()
		_, err := r.o.EraseKeys(r.t.Context(), e)
		wantKind(r.t, err, tiers.OffsetNotAvailable)
		r.inject(batch.Builder{ProducerID: 1, Transactional: true, Control: true, BaseSequence: 1},
			[]Record{{Key: []byte{0, 0, 0, 1}, Value: make([]byte, 6)}})
		r.config.Retention.LegalHold = true
		r.restart()
		_, err = r.o.EraseKeys(r.t.Context(), e)
		wantKind(r.t, err, tiers.PolicyViolation)
		r.want(0)
		r.config.Retention.LegalHold = false
		r.restart()
		r.erase(e)
		r.want()
	})
}

// After a loss, new records get offsets below the bound, in a later leader epoch.
func TestEraseBoundSparesReusedOffsets(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		r.write("x=secret | a=1 a=2 a=3")
		e := r.eraseBound()
		r.must(r.o.try(r.t.Context(), "cut", func(s *state) error { return s.onCut(1) }))
		r.restart()
		r.write("x=later")
		r.erase(e)
		r.wantValues("1:later")
	})
}

// Another leader may already have acknowledged records beyond this node's log end.
func TestEraseBoundNeedsTheLease(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		var lost atomic.Bool
		earlier := r.tweak
		r.tweak = func(d *Deps) {
			earlier(d)
			d.Suspended = func() error {
				if lost.Load() {
					return tiers.E(tiers.NotLeader, "", "", "the lease has ended")
				}
				return nil
			}
		}
		r.restart()
		r.eraseBound()
		lost.Store(true)
		_, err := r.o.EraseBound(r.t.Context())
		wantKind(r.t, err, tiers.NotLeader)
	})
}

// interruptedRewrites calls interrupt instead of the first replacement.
type interruptedRewrites struct {
	RewriteRegistry
	interrupt func() error
}

func (w *interruptedRewrites) ReplaceSegments(
	ctx context.Context, f Fence, seg tiers.RemoteSegment, old []tiers.SegmentID,
) error {
	if interrupt := w.interrupt; interrupt != nil {
		w.interrupt = nil
		return interrupt()
	}
	return w.RewriteRegistry.ReplaceSegments(ctx, f, seg, old)
}

// The pass continues with the second segment, while another request waits for a reload.
func TestEraseOutlastsATrimOfTheSegmentThatItRewrites(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		reloaded, earlier := make(chan error, 1), r.tweak
		ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
		defer cancel()
		rewrites := &interruptedRewrites{r.rows, func() error {
			_, err := r.o.DeleteRecords(ctx, 2)
			go func() { reloaded <- r.o.ReloadSegments(ctx) }()
			synctest.Wait()
			return errors.Join(err, errors.New("the old segment is gone"))
		}}
		r.tweak = func(d *Deps) { earlier(d); d.Cleaner.Rewrites = rewrites }
		r.config.Compaction = Compaction{}
		r.restart()
		r.write("x=secret a=1 | x=secret b=1 |")
		_, err := r.o.EraseKeys(ctx, r.eraseBound())
		r.must(err)
		r.must(<-reloaded)
		r.wantValues("3:1")
		r.erase(r.eraseBound())
	})
}
