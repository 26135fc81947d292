package wasm

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

// selfTest runs a policy on sample input. The results must not depend on the instance, on earlier
// calls or on the batch size, and replacements must be fixed points. One instance
// must also allocate a buffer for thousands of segments.
func (p *Policy) selfTest(ctx context.Context) error {
	var before outputs
	for again, bufferSize := range []int{batchArena, passArena} { // sequentially: holding two instances could deadlock
		now, err := p.runSamples(ctx, bufferSize)
		if err != nil {
			return fmt.Errorf("run the policy on sample input: %w", err)
		}
		if again > 0 && (!slices.Equal(now.decisions, before.decisions) || !sameVerdicts(now.verdicts, before.verdicts)) {
			return plugins.Fail(plugins.SelfTest, "the policy is not deterministic: two instances returned different results")
		}
		before = now
	}
	return nil
}

// outputs holds the results of a self-test.
type outputs struct {
	decisions []plugins.Decision
	verdicts  []plugins.Verdict
}

func (p *Policy) runSamples(ctx context.Context, bufferSize int) (a outputs, err error) {
	r, err := p.Begin(ctx)
	if err != nil {
		return a, err
	}
	defer r.Close()
	r.minBuffer = bufferSize
	if p.Manifest.Needs.DataSetValues {
		r.UseDataSet(sampleValues{})
	} else if p.Manifest.Needs.DataSet {
		r.UseDataSet(sampleDataSet{})
	}
	r.UseFields(missingFields(len(p.Manifest.Fields)))
	if p.Manifest.Decides(plugins.Retention) {
		if a.decisions, err = testRetention(r); err != nil {
			return a, err
		}
	}
	if p.Manifest.Decides(plugins.Compaction) {
		a.verdicts, err = testCompaction(r)
	}
	return a, err
}

func testRetention(r *Run) ([]plugins.Decision, error) {
	pass := samplePass()
	want, err := r.Retain(pass)
	if err != nil {
		return nil, err
	}
	none := *pass
	none.Segments = nil
	if _, err := r.Retain(&none); err != nil {
		return nil, err
	}
	got, err := r.Retain(pass)
	if err == nil && !slices.Equal(got, want) {
		err = plugins.Fail(plugins.SelfTest, "the policy is not deterministic: two calls with the same segments returned different decisions")
	}
	return want, err
}

func testCompaction(r *Run) ([]plugins.Verdict, error) {
	batch := sampleBatch()
	all := batch.Records
	var want []plugins.Verdict
	for _, size := range []int{len(all), 7, 1} {
		var got []plugins.Verdict
		for records := range slices.Chunk(all, size) {
			batch.Records = records
			_, vs, err := r.decide(batch, false) // Compact would start an instance for each replacement
			if err == nil {
				err = r.checkFixedPoint(batch, vs)
			}
			if err != nil {
				return nil, err
			}
			got = append(got, vs...)
		}
		if want == nil {
			want = got
		}
		if !sameVerdicts(got, want) {
			return nil, plugins.Fail(plugins.SelfTest, "the policy's verdicts depend on the batch size: batches of %d and %d records gave different results", len(all), size)
		}
	}
	return want, nil
}

func sameVerdicts(a, b []plugins.Verdict) bool { return slices.EqualFunc(a, b, plugins.Verdict.Equal) }

// sampleDataSet contains the keys that end in an odd byte.
type sampleDataSet struct{}

func (sampleDataSet) Contains(key []byte) bool { return len(key) > 0 && key[len(key)-1]%2 == 1 }

// sampleValues is empty, because only the policy knows which values are valid.
type sampleValues struct{}

func (sampleValues) Contains([]byte) bool { return false }

func (sampleValues) Lookup([]byte) (value []byte, found bool) { return nil, false }

// samplePass returns a partition with segments of various ages in all tiers.
func samplePass() *plugins.Pass {
	const (
		now = 1_700_000_000_000
		day = 86_400_000
		n   = 24
	)
	p := &plugins.Pass{
		Topic: "self-test", LeaderEpoch: 5, Flags: plugins.PassDryRun, Now: now, LogStart: 1000, LocalLogStart: 9000, HighWatermark: 24_990,
		LastStable: 24_980, RemoteEnd: 20_000, Protected: 18_000, TotalBytes: n << 20, LocalBytes: 16 << 20, RetentionMs: 7 * day, RetentionBytes: 20 << 20,
	}
	for i := range int64(n) {
		s := plugins.Segment{
			Base: tiers.Offset(1000 * (i + 1)), End: tiers.Offset(1000 * (i + 2)), Size: 1 << 20, MaxTimestamp: now - (n-i)*day, FirstTimestamp: now - (n-i+1)*day,
			FirstEpoch: tiers.LeaderEpoch(i / 5), LastEpoch: tiers.LeaderEpoch((i + 1) / 5), Flags: plugins.Sealed, Records: 1000,
		}
		if i >= 8 {
			s.Flags |= plugins.OnDisk
		}
		if i < 19 {
			s.Flags |= plugins.InBucket
		}
		if i < 8 {
			s.Tier = plugins.Remote
		}
		if i == n-1 {
			s.Flags = plugins.OnDisk | plugins.Active
		}
		p.Segments = append(p.Segments, s)
	}
	return p
}

// sampleBatch returns a batch with repeated keys, tombstones and null keys.
func sampleBatch() *plugins.Batch {
	const now = 1_700_000_000_000
	b := &plugins.Batch{
		Topic: "self-test", Flags: plugins.BatchDryRun, Now: now, BaseOffset: 5000, CleanBefore: 9000, TombstoneHorizon: now - 1_000_000, LogStart: 100, Seed: 42,
	}
	for i := range 200 {
		r := plugins.Record{
			Offset: b.BaseOffset + tiers.Offset(2*i), Timestamp: now - int64(200-i)*10_000, Superseded: i%3 == 0, InTxn: i%11 == 0,
			Key: binary.BigEndian.AppendUint32([]byte("key-"), uint32(i%40)), Value: []byte("value of a record"),
			Headers: []plugins.Header{{Key: "n", Value: []byte{byte(i)}}},
		}
		if r.Superseded {
			r.Newer = uint32(1 + i%5)
		}
		if i%7 == 0 {
			r.Value = nil
		}
		if i%50 == 49 {
			r.Key, r.Newer = nil, 0
		}
		b.Records = append(b.Records, r)
	}
	return b
}
