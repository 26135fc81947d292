package gateway_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// compactionModel compares a compacted topic on a whole node with a map.
type compactionModel struct {
	t     testing.TB
	node  *testenv.Node
	rng   *rand.Rand
	table map[string]string
	clock atomic.Int64 // added to the real time

	endsInTombstone bool
}

func (m *compactionModel) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *compactionModel) owner() *partition.Owner {
	o, err := m.node.Broker().Owner("table", 0)
	m.must(err)
	return o
}

// write appends and uploads one segment.
func (m *compactionModel) write() {
	o, ctx := m.owner(), m.t.Context()
	for range 1 + m.rng.IntN(4) {
		var recs []partition.Record
		for range 1 + m.rng.IntN(12) {
			key, value := strconv.Itoa(m.rng.IntN(80)), strconv.Itoa(m.rng.Int())
			rec := partition.Record{Key: []byte(key), Value: []byte(value), Timestamp: 1}
			if m.table[key] = value; m.rng.IntN(3) == 0 {
				rec.Value = nil
				delete(m.table, key)
			}
			recs, m.endsInTombstone = append(recs, rec), rec.Value == nil
		}
		draft, err := o.Draft(recs)
		m.must(err)
		_, err = draft.Append(ctx)
		m.must(err)
	}
	m.must(o.Roll(ctx))
	m.must(o.CopyAll(ctx))
}

func (m *compactionModel) check() (records int) {
	res, err := m.owner().Poll(m.t.Context(), partition.PollRequest{From: partition.PollFirst, Count: 1 << 20, MaxBytes: 1 << 24})
	m.must(err)
	got := map[string]string{}
	for _, r := range res.Records {
		if got[string(r.Key)] = string(r.Value); r.Value == nil {
			delete(got, string(r.Key))
		}
	}
	if !maps.Equal(got, m.table) || res.Next != res.End || res.LogStart != 0 {
		m.t.Fatalf("read [%d,%d) of %d:\n got %v\nwant %v", res.LogStart, res.Next, res.End, got, m.table)
	}
	return len(res.Records)
}

func (m *compactionModel) compact() {
	m.clock.Add(int64(time.Second))
	_, err := m.node.Admin().Compact(m.t.Context(), "table", 0)
	m.must(err)
}

// failPass ends a pass at a random upload, which leaves a complete or partial abandoned rewrite.
func (m *compactionModel) failPass() {
	m.node.Bucket.Add(memory.Fault{Ops: memory.OpStat, Key: "topics/", Skip: m.rng.IntN(8), Err: remote.ErrDenied})
	_, _ = m.owner().Compact(m.t.Context()) // fails unless the pass is shorter than that
	m.node.Bucket.Clear()
}

func TestCompactionModel(t *testing.T) {
	seeds, steps := uint64(4), 8
	if os.Getenv("STRANDLINE_SOAK") != "" {
		seeds, steps = 60, 20
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := &compactionModel{t: t, rng: rand.New(rand.NewPCG(seed, 0)), table: map[string]string{}}
			c := testenv.Config()
			c.Cleaner = partition.CleanerLimits{MapBytes: 1 << 10, CheckInterval: time.Hour}
			var err error
			m.node, err = testenv.OpenAt(t, c, mem.New(), memory.New(), func() time.Time { return time.Now().Add(time.Duration(m.clock.Load())) })
			m.must(err)
			m.node.CreateTopic("table", 1, map[string]string{
				"cleanup.policy": "compact", "delete.retention.ms": "0", "retention.ms": "1", "segment.bytes": "1024",
				"local.retention.bytes": []string{"-1", "1500"}[seed%2], "file.delete.delay.ms": []string{"0", "3600000"}[seed/2%2],
			})
			for range steps {
				m.write()
				[]func(){m.write, m.compact, m.compact, m.failPass}[m.rng.IntN(4)]()
				before := m.check()
				switch m.rng.IntN(5) {
				case 0:
					m.node = m.node.Reopen(m.rng.Uint64())
				case 1:
					m.node = m.node.Rebuild()
				}
				if after := m.check(); after > before {
					t.Fatalf("%d removed records came back", after-before)
				}
			}
			m.compact()
			m.compact()
			m.node = m.node.Rebuild()
			want := len(m.table)
			if m.endsInTombstone { // compaction keeps the newest record
				want++
			}
			if records := m.check(); records != want {
				t.Fatalf("%d records remain for %d keys, want %d", records, len(m.table), want)
			}
			m.must(m.node.Admin().AlterConfigs(t.Context(), "table", map[string]*string{"cleanup.policy": new("compact,delete")}))
			m.clock.Add(int64(time.Second))
			m.must(m.owner().Retain(t.Context()))
			if v := m.owner().View(); v.LogStart != v.LogEnd {
				t.Fatalf("retention.ms did not expire the compacted log: %+v", v.Watermarks)
			}
		})
	}
}

// The bucket still has the replaced segments when the topic is switched and rebuilt.
func TestCompactionThenSwitch(t *testing.T) {
	m := &compactionModel{t: t, node: testenv.Start(t), rng: rand.New(rand.NewPCG(1, 0)), table: map[string]string{}}
	m.node.CreateTopic("table", 1, map[string]string{"cleanup.policy": "compact", "retention.ms": "-1"})
	for range 8 {
		m.write()
	}
	m.compact()
	want := m.check()
	m.must(m.node.Admin().AlterConfigs(t.Context(), "table", map[string]*string{"cleanup.policy": new("delete")}))
	m.must(m.node.Admin().AlterConfigs(t.Context(), "table", map[string]*string{"diskless.enable": new("true")}))
	ctx, cancel := m.node.Context()
	defer cancel()
	cl, err := kgo.NewClient(kgo.SeedBrokers(m.node.KafkaAddr()), kgo.MetadataMinAge(50*time.Millisecond))
	m.must(err)
	m.must(cl.ProduceSync(ctx, &kgo.Record{Topic: "table", Key: []byte("after"), Value: []byte("the seal")}).FirstErr())
	cl.Close()
	m.table["after"] = "the seal"
	m.node = m.node.Rebuild()
	// The rebuilt node resumes an unfinished switch, which replaces the partition's owner.
	for range time.Tick(time.Millisecond) {
		status, err := m.node.Admin().SwitchStatus(ctx, "table")
		if m.must(err); status.Done {
			break
		}
	}
	if got := m.check(); got != want+1 {
		t.Fatalf("%d records, want %d", got, want+1)
	}
}

func TestCompactionAndDeleteRecords(t *testing.T) {
	n := testenv.Start(t)
	cl, err := kadm.NewOptClient(kgo.SeedBrokers(n.KafkaAddr()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	n.CreateTopic("only", 1, map[string]string{"cleanup.policy": "compact"})
	n.CreateTopic("both", 1, map[string]string{"cleanup.policy": "compact,delete"})
	res, err := cl.DeleteRecords(t.Context(), kadm.Offsets{"only": {0: {}}, "both": {0: {}}})
	if err != nil || !errors.Is(res["only"][0].Err, kerr.PolicyViolation) || res["both"][0].Err != nil {
		t.Fatalf("%+v, %v", res, err)
	}
}

func TestCompactionSourcesAreDeletedAfterARebuild(t *testing.T) {
	m := &compactionModel{t: t, node: testenv.Start(t), rng: rand.New(rand.NewPCG(2, 0)), table: map[string]string{}}
	m.node.CreateTopic("table", 1, map[string]string{"cleanup.policy": "compact", "file.delete.delay.ms": "3600000"})
	m.write()
	m.write()
	m.compact()
	m.node = m.node.Rebuild() // from a snapshot that lists none of the segments
	m.must(m.owner().Retain(t.Context()))
	m.check()
	if keys := m.node.Bucket.Keys("topics/"); len(keys) != 2 {
		t.Fatalf("the bucket has more than the rewritten segment: %v", keys)
	}
}
