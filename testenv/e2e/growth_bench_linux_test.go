package e2e

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"sort"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway"
	adminclient "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// generatedBucket adds the objects of many segments to a bucket without storing them.
type generatedBucket struct {
	remote.Bucket
	cluster      string
	topics       map[tiers.TopicID]control.Topic
	partitions   []tiers.PartitionID // in key order
	perPartition int
	at           time.Time
	metaSize     int64
}

func (g *generatedBucket) segment(id tiers.PartitionID, n int) tiers.RemoteSegment {
	base, epoch := tiers.Offset(n)*1000, g.topics[id.Topic].Partitions[id.Index].Epoch
	s := tiers.RemoteSegment{
		ID: tiers.SegmentID(id.Topic), Partition: id, Gen: 1, Base: base, End: base + 1000, Epochs: tiers.Lineage{{Epoch: epoch, Start: base}}, State: tiers.CopyFinished,
		MaxTimestamp: g.at.UnixMilli(), Size: 4096, MetaSize: g.metaSize, CopierEpoch: epoch, Copier: 1, CreatedAt: g.at,
	}
	s.ID[13], s.ID[14], s.ID[15] = byte(id.Index), byte(n>>8), byte(n)
	digest := sha256.Sum256(s.ID[:]) // real IDs do not compress
	s.ID = tiers.SegmentID(digest[:16])
	return s
}

func (g *generatedBucket) meta(s tiers.RemoteSegment) []byte {
	s.MetaSize = 0
	raw, _ := remote.EncodeMeta(&remote.SegmentMeta{Cluster: g.cluster, TopicName: g.topics[s.Partition.Topic].Name, Segment: s, ChunkCRC: []uint32{0}, Lineage: tiers.Lineage{{Epoch: s.CopierEpoch}}})
	return raw
}

// holding returns a bucket that has the key, if it exists. Records are never read.
func (g *generatedBucket) holding(ctx context.Context, key string) remote.Bucket {
	name, err := remote.ParseKey(key)
	if err != nil {
		return g.Bucket
	}
	s, one := g.segment(name.Partition, int(name.Base/1000)), memory.New()
	_, _ = one.Put(ctx, remote.MetaKey(s), remote.BytesBody(g.meta(s)), remote.PutOptions{})
	return one
}

func (g *generatedBucket) Get(ctx context.Context, key string, r remote.Range) (io.ReadCloser, remote.Object, error) {
	return g.holding(ctx, key).Get(ctx, key, r)
}

func (g *generatedBucket) ReadAt(ctx context.Context, key string, dst []byte, off int64) (int, error) {
	return g.holding(ctx, key).ReadAt(ctx, key, dst, off)
}

func (g *generatedBucket) List(ctx context.Context, o remote.ListOptions) iter.Seq2[remote.Object, error] {
	if !strings.HasPrefix(o.Prefix, "topics/") {
		return g.Bucket.List(ctx, o)
	}
	return func(yield func(remote.Object, error) bool) {
		first, last := sort.Search(len(g.partitions), func(i int) bool { return remote.PartitionPrefix(g.partitions[i])+"~" >= o.Prefix }), o.StartAfter
		for _, id := range g.partitions[first:] {
			for n := range g.perPartition {
				s := g.segment(id, n)
				for _, object := range []remote.Object{{Key: remote.SegmentKey(s), Size: s.Size, Modified: g.at}, {Key: remote.MetaKey(s), Size: s.MetaSize, Modified: g.at}} {
					rest, inside := strings.CutPrefix(object.Key, o.Prefix)
					if dir, _, nested := strings.Cut(rest, "/"); nested && o.Delimiter != "" {
						object = remote.Object{Key: o.Prefix + dir + "/", IsPrefix: true}
					}
					if !inside || object.Key > last && !yield(object, nil) {
						return
					}
					last = max(last, object.Key)
				}
			}
		}
	}
}

func check(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// generate turns base into the bucket of a stopped node with topics of 100 partitions.
func generate(tb testing.TB, base remote.Bucket, partitions, segments int) *generatedBucket {
	tb.Helper()
	ctx, store := tb.Context(), model.New(model.Options{})
	g := &generatedBucket{Bucket: base, topics: map[tiers.TopicID]control.Topic{}, perPartition: segments / partitions, at: control.Instant(time.Now())}
	session, err := store.OpenSession(ctx, 1)
	check(tb, err)
	for i := range partitions / 100 {
		t, err := store.CreateTopic(ctx, session, control.NewTopic{ID: tiers.TopicID{1, byte(i >> 8), byte(i)}, Name: fmt.Sprintf("t%04d", i), Partitions: 100})
		check(tb, err)
		g.topics[t.ID] = t
		for _, p := range t.Partitions {
			g.partitions = append(g.partitions, tiers.PartitionID{Topic: t.ID, Index: p.Index})
		}
	}
	st, err := store.Dump(ctx)
	check(tb, err)
	g.cluster = st.Cluster
	g.metaSize = int64(len(g.meta(g.segment(g.partitions[0], 0))))
	for _, id := range g.partitions {
		for n := range g.perPartition {
			st.Segments = append(st.Segments, g.segment(id, n))
		}
	}
	claim, err := control.AcquireClaim(ctx, g, control.ClaimOptions{Cluster: st.Cluster, Node: 1, Instance: "generated", Now: time.Now})
	check(tb, err)
	check(tb, errors.Join(control.NewJournal(g, fixedState{store, st}, claim, hclog.NewNullLogger()).Snapshot(ctx),
		claim.Release(ctx)))
	return g
}

type fixedState struct {
	control.Store
	state control.State
}

func (s fixedState) Dump(context.Context) (control.State, error) { return s.state, nil }

// rebuild restores a data directory, and checks that every segment came from the snapshot.
func (g *generatedBucket) rebuild(ctx context.Context, c gateway.Config) error {
	report, err := gateway.Rebuild(ctx, c, gateway.RebuildDeps{Bucket: g})
	incomplete := func(p rebuild.PartitionReport) bool { return p.Segments != g.perPartition || p.Adopted > 0 }
	if err == nil && (!report.Whole() || slices.ContainsFunc(report.Partitions, incomplete)) {
		err = errors.New("the rebuild reported missing data")
	}
	return err
}

// resetPeak makes the process's current memory use its peak.
func resetPeak(b *testing.B) {
	b.Helper()
	debug.FreeOSMemory()
	check(b, os.WriteFile("/proc/self/clear_refs", []byte("5"), 0))
}

// BenchmarkGrowth times a node's operations at several sizes. The node runs in this process on real
// files, and the bucket has no latency.
func BenchmarkGrowth(b *testing.B) {
	for _, size := range [][2]int{{5000, 100_000}, {5000, 1_000_000}, {5000, 5_000_000}, {50_000, 100_000}} {
		b.Run(fmt.Sprintf("partitions=%d/segments=%d", size[0], size[1]), func(b *testing.B) {
			if testing.Short() {
				size = [2]int{size[0] / 50, size[1] / 50}
			}
			ctx, bucket, c := b.Context(), generate(b, memory.New(), size[0], size[1]), gateway.DefaultConfig()
			c.DataDir, c.Bucket, c.Kafka.Listen, c.Admin.Listen, c.DrainTimeout = b.TempDir(), "memory:", "127.0.0.1:0", "127.0.0.1:0", time.Hour
			timed := func(name string, times int, f func() error) {
				var took []float64
				for range times {
					began := time.Now()
					check(b, f())
					took = append(took, time.Since(began).Seconds()*1000)
				}
				slices.Sort(took)
				b.ReportMetric(took[times/2], name+"-ms")
			}
			var node *gateway.Node
			start := func() (err error) {
				if node, err = gateway.Start(ctx, c, gateway.Deps{Bucket: bucket}); err != nil {
					return err
				}
				node.Broker().Settle(ctx)
				if offline := node.Broker().Health().Offline; len(offline) > 0 {
					return errors.New(offline[0])
				}
				return nil
			}
			resetPeak(b)
			timed("rebuild", 1, func() error { return bucket.rebuild(ctx, c) })
			b.ReportMetric(float64(processOf(b, os.Getpid()).peak>>20), "rebuild-peak-MiB")
			timed("first-start", 1, start)
			timed("stop", 1, func() error { return node.Stop(ctx) })
			node = nil
			resetPeak(b)
			timed("start", 1, start)
			api := adminclient.New(node.AdminAddr(), nil)
			timed("change", 21, func() error {
				return api.AlterConfigs(ctx, "t0000", map[string]*string{"retention.ms": new(fmt.Sprint(1e12 + time.Now().UnixMicro()%1e9))})
			})
			timed("cost", 1, func() error { _, err := api.Cost(ctx); return err })
			timed("snapshot", 1, func() error { return node.Broker().Snapshot(ctx) })
			runtime.GC() // empties the buffer pools, together with the next collection
			debug.FreeOSMemory()
			process := processOf(b, os.Getpid())
			b.ReportMetric(float64(process.rss>>20), "rss-MiB")
			b.ReportMetric(float64(process.peak>>20), "peak-MiB")
			check(b, node.Stop(ctx))
			st, report, err := control.ReadJournal(ctx, bucket)
			if err != nil || len(st.Segments) != size[1] || len(report.Damaged) > 0 {
				b.Fatalf("the last snapshot has %d segments: %v, %v", len(st.Segments), report.Damaged, err)
			}
		})
	}
}
