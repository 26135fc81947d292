package partition

import (
	"context"
	"encoding/binary"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
)

func (r *rows) ReplaceSegments(_ context.Context, f Fence, s tiers.RemoteSegment, old []tiers.SegmentID) error {
	return r.do("replace", func() error {
		gone := func(id tiers.SegmentID) bool { return r.byID[id].State != tiers.CopyFinished }
		if f.Epoch != r.epoch || r.byID[s.ID].State != tiers.CopyStarted || slices.ContainsFunc(old, gone) {
			return tiers.E(tiers.Conflict, "replace", s.ID.Hex(), "the rows have changed")
		}
		for _, id := range old {
			row := r.byID[id]
			row.State = tiers.DeleteStarted
			r.byID[id] = row
		}
		s.State = tiers.CopyFinished
		r.byID[s.ID] = s
		return nil
	})
}

func (r *rows) AbortRewrites(context.Context, Fence) error {
	return r.do("abort", func() error {
		for id, row := range r.byID {
			if row.State == tiers.CopyStarted && row.Generation > 0 {
				row.State = tiers.DeleteStarted
				r.byID[id] = row
			}
		}
		return nil
	})
}

// verdictFunc is a compaction policy, and a catalog that has only this policy.
type verdictFunc func(plugins.Record) (drop bool, err error)

func (f verdictFunc) OpenCompactor(context.Context, Policy, tiers.TopicPartition, PolicyRole) (Compactor, error) {
	return f, nil
}
func (verdictFunc) NoteCompaction(tiers.TopicPartition, Compaction, CompactionResult) {}
func (verdictFunc) TryCompaction(context.Context, Policy) error                       { return nil }
func (verdictFunc) Manifest() plugins.Manifest                                        { return plugins.Manifest{} }
func (verdictFunc) Close()                                                            {}

func (f verdictFunc) Compact(b *plugins.Batch) (out []plugins.Verdict, err error) {
	out = make([]plugins.Verdict, len(b.Records))
	for i, r := range b.Records {
		if out[i].Drop, err = f(r); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// cleanRig is a running owner of a compacted partition, on a fake clock.
type cleanRig struct {
	*world
	o      *Owner
	tier   string // local, both or remote
	limits CleanerLimits
	policy verdictFunc

	retention Policies
	publish   func(context.Context) error
}

func onTier(t *testing.T, tier string, test func(*cleanRig)) {
	t.Helper()
	t.Run(tier, func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			r := &cleanRig{world: newWorld(t), tier: tier, limits: CleanerLimits{CheckInterval: 1000 * time.Hour}}
			r.config.Remote, r.config.Retention.Delay = tier != "local", time.Minute
			r.config.Compaction = Compaction{On: true, DeleteRetention: time.Hour, MinDirtyRatio: 0.5, MaxDropPercent: 90}
			r.tweak = func(d *Deps) {
				d.Policies, d.Cleaner = r.retention, CleanerDeps{CleanerLimits: r.limits, Rewrites: r.rows, Policies: r.policy, Publish: r.publish}
			}
			r.o = r.open()
			defer func() {
				_ = r.o.Close(t.Context()) // some tests break the disk
				r.cache.Close()
			}()
			test(r)
		})
	})
}

func onEveryTier(t *testing.T, test func(*cleanRig)) {
	t.Helper()
	for _, tier := range []string{"local", "both", "remote"} {
		onTier(t, tier, test)
	}
}

func (r *cleanRig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// restart applies r.config, r.limits and r.policy.
func (r *cleanRig) restart() {
	_ = r.o.Close(r.t.Context()) // some tests break the disk
	r.crash(r.fs.SyncedCopy())
	r.o = r.open()
}

func (r *cleanRig) usePolicy(f verdictFunc) {
	r.policy, r.config.Compaction.Policy = f, Policy{Module: "test"}
	r.restart()
}

// write appends batches separated by spaces, whose records are separated by commas. "k=v" is a
// value, "k" a tombstone, the key "_" is null, "@n" sets the timestamp and the header "version", and
// "|" closes the segment.
func (r *cleanRig) write(script string) { r.writeAs(batch.Builder{ProducerID: -1}, script) }

func (r *cleanRig) writeAs(b batch.Builder, script string) {
	r.t.Helper()
	ctx := r.t.Context()
	for word := range strings.FieldsSeq(script) {
		if word != "|" {
			r.inject(b, scriptRecords(word))
			continue
		}
		r.must(r.o.Roll(ctx))
		if r.tier != "local" {
			r.must(r.o.CopyAll(ctx))
		}
		if r.tier == "remote" {
			r.must(r.o.do(ctx, "evict", func(s *state) { s.evictor.deleteBelow(s, s.view.RemoteEnd) }))
		}
	}
}

// inject appends a batch without validation, which would reject transactions.
func (r *cleanRig) inject(b batch.Builder, recs []Record) {
	raw, err := b.Build(recs)
	r.must(err)
	h, _ := batch.Parse(raw)
	call := &appendCall{data: raw, header: h, done: make(chan struct{})}
	r.must(r.o.do(r.t.Context(), "append", func(s *state) { s.onAppend([]*appendCall{call}, r.o.commitOverlapped) }))
	r.must(call.err)
}

func scriptRecords(word string) (recs []Record) {
	for i, text := range strings.Split(word, ",") {
		rec := Record{Offset: tiers.Offset(i), Timestamp: time.Now().UnixMilli()}
		text, version, ranked := strings.Cut(text, "@")
		if ranked {
			rec.Timestamp, _ = strconv.ParseInt(version, 10, 64)
			rec.Headers = []RecordHeader{{Key: "version", Value: binary.BigEndian.AppendUint64(nil, uint64(-rec.Timestamp))}}
		}
		key, value, live := strings.Cut(text, "=")
		if key != "_" {
			rec.Key = []byte(key)
		}
		if live {
			rec.Value = []byte(value)
		}
		recs = append(recs, rec)
	}
	return recs
}

func (r *cleanRig) compact() CompactionResult {
	r.t.Helper()
	res, err := r.o.Compact(r.t.Context())
	r.must(err)
	return res
}

// records returns what a read_committed consumer sees, and checks that it reaches the end.
func (r *cleanRig) records() []Record {
	r.t.Helper()
	res, err := r.o.Poll(r.t.Context(), PollRequest{From: PollFirst, Count: 1 << 20, MaxBytes: 1 << 24})
	r.must(err)
	if res.Next != res.End {
		r.t.Fatalf("a reader stalls at %d; the log ends at %d", res.Next, res.End)
	}
	return res.Records
}

func (r *cleanRig) want(offsets ...tiers.Offset) {
	r.t.Helper()
	var got []tiers.Offset
	for _, rec := range r.records() {
		got = append(got, rec.Offset)
	}
	if !slices.Equal(got, offsets) {
		r.t.Fatalf("the log has offsets %v, want %v", got, offsets)
	}
}

func (r *cleanRig) wantTable(when string, want map[string]string) {
	r.t.Helper()
	got := map[string]string{}
	for _, rec := range r.records() {
		if got[string(rec.Key)] = string(rec.Value); rec.Value == nil {
			delete(got, string(rec.Key))
		}
	}
	if !maps.Equal(got, want) {
		r.t.Fatalf("%s: the table is %v, want %v", when, got, want)
	}
}

// wantNoGarbage checks that replaced and abandoned files and objects are eventually removed.
func (r *cleanRig) wantNoGarbage() {
	r.t.Helper()
	time.Sleep(5 * time.Minute)
	var keys []string
	for o, err := range r.bucket.List(r.t.Context(), remote.ListOptions{}) {
		r.must(err)
		keys = append(keys, o.Key)
	}
	if want := r.rows.keysOf(); !slices.Equal(keys, want) || len(want) != 2*len(r.rows.list()) {
		r.t.Fatalf("the bucket has %v for the rows %v", keys, r.rows.list())
	}
	entries, err := r.fs.ReadDir("/data/orders-0/h1")
	r.must(err)
	for _, e := range entries {
		if slices.Contains([]string{".swap", ".tmp", ".deleted"}, path.Ext(e.Name())) {
			r.t.Fatalf("%s was left on disk", e.Name())
		}
	}
}
