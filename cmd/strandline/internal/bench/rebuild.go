package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"text/tabwriter"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	// uploads is the number of concurrent uploads that generate the bucket.
	uploads = 16
	// recordsPerSegment is the number of offsets in a generated segment.
	recordsPerSegment = 1000
)

// RebuildOptions configures Rebuild.
type RebuildOptions struct {
	Config         gateway.Config // its Bucket must be an unused prefix
	Bucket         remote.Bucket  // nil: open Config.Bucket
	Work           string         // directory for data directories; the caller removes it
	Segments       int
	Partitions     int
	CompanionBytes int // size of each segment's indexes
	// Known is the percentage of segments in the metadata snapshot. The rebuild finds the others
	// by listing the bucket.
	Known int
	Log   hclog.Logger
}

// Valid checks the options.
func (o *RebuildOptions) Valid() error {
	switch {
	case o.Segments < 1:
		return errors.New("--segments must be at least 1")
	case o.Partitions < 1:
		return errors.New("--partitions must be at least 1")
	case o.Partitions > o.Segments:
		return fmt.Errorf("--partitions %d must not exceed --segments %d", o.Partitions, o.Segments)
	case o.CompanionBytes < 0 || o.CompanionBytes > remote.MaxMetaSize/2:
		return fmt.Errorf("--companion-bytes %d (the size of each segment's metadata object) must be from 0 to %d", o.CompanionBytes, remote.MaxMetaSize/2)
	case o.Known < 0 || o.Known > 100:
		return fmt.Errorf("--known %d must be a percentage from 0 to 100", o.Known)
	}
	return nil
}

// RebuildReport is the result of Rebuild.
type RebuildReport struct {
	Bench          string         `json:"bench"`
	Bucket         string         `json:"bucket"`
	Segments       int            `json:"segments"`
	Partitions     int            `json:"partitions"`
	CompanionBytes int            `json:"companion_bytes"`
	Known          int            `json:"known_segments"`
	MadeSeconds    float64        `json:"made_s"`
	Dry            *RebuildTiming `json:"dry_run,omitempty"`
	Real           *RebuildTiming `json:"rebuild,omitempty"`
	Interrupted    bool           `json:"interrupted,omitempty"`
}

// RebuildTiming holds the measurements of one rebuild.
type RebuildTiming struct {
	Seconds           float64 `json:"seconds"`
	SegmentsPerSecond float64 `json:"segments_per_s"`
	Lists             int64   `json:"list_requests"`
	Gets              int64   `json:"get_requests"`
	Stats             int64   `json:"stat_requests"`
	CPUSeconds        float64 `json:"cpu_s"`
}

// WriteTo prints the report as text.
func (r *RebuildReport) WriteTo(w io.Writer) (int64, error) {
	var b counter
	tw := tabwriter.NewWriter(io.MultiWriter(w, &b), 0, 0, 2, ' ', 0)
	fmt.Fprintf(tw, "rebuild from %s: %s in %s, %d of the segments in the metadata snapshot, %d B of indexes per segment; generated in %.2f s\n",
		r.Bucket, human.Count(r.Segments, "segment"), human.Count(r.Partitions, "partition"), r.Known, r.CompanionBytes, r.MadeSeconds)
	for _, t := range []struct {
		name string
		*RebuildTiming
	}{{"dry run", r.Dry}, {"rebuild", r.Real}} {
		if t.RebuildTiming != nil {
			fmt.Fprintf(tw, "%s\t%.2f s\t%.0f segments/s\t%.2f CPU s\t%d LIST, %d GET, %d HEAD\n",
				t.name, t.Seconds, t.SegmentsPerSecond, t.CPUSeconds, t.Lists, t.Gets, t.Stats)
		}
	}
	if r.Interrupted {
		fmt.Fprintln(tw, "interrupted: the results are partial")
	}
	err := tw.Flush()
	return int64(b), err
}

// counter counts what is written to it.
type counter int64

func (c *counter) Write(b []byte) (int, error) {
	*c += counter(len(b))
	return len(b), nil
}

// Rebuild generates a bucket, rebuilds from it and removes the objects. It returns a partial
// report with an error.
func Rebuild(ctx context.Context, o RebuildOptions) (rep RebuildReport, err error) {
	rep = RebuildReport{
		Bench: "rebuild", Segments: o.Segments, Partitions: o.Partitions, CompanionBytes: o.CompanionBytes, Known: o.Segments * o.Known / 100,
	}
	b := o.Bucket
	if b == nil {
		if b, err = gateway.OpenBucket(ctx, o.Config); err != nil {
			return rep, err
		}
		defer func() { err = errors.Join(err, b.Close()) }()
	}
	b = remote.WithRetry(b, remote.RetryOptions{})
	rep.Bucket = b.String()
	if err := checkUnused(ctx, b); err != nil {
		return rep, err
	}
	defer func() { err = errors.Join(err, empty(ctx, b)) }()
	began := time.Now()
	err = o.make(ctx, b)
	rep.MadeSeconds = time.Since(began).Seconds()
	for _, run := range []struct {
		into **RebuildTiming
		dry  bool
	}{{&rep.Dry, true}, {&rep.Real, false}} {
		if err == nil {
			*run.into, err = o.time(ctx, b, run.dry)
		}
	}
	if ctx.Err() != nil {
		rep.Interrupted, err = true, nil
	}
	return rep, err
}

// checkUnused rejects a nonempty prefix, because the cleanup deletes everything in it.
func checkUnused(ctx context.Context, b remote.Bucket) error {
	for o, err := range b.List(ctx, remote.ListOptions{}) {
		if err != nil {
			return fmt.Errorf("list the objects in %s: %w", b, err)
		}
		return reject("%s is not empty (it contains %s): use an unused prefix", b, o.Key)
	}
	return nil
}

// empty removes everything below the prefix, also after an interrupt.
func empty(ctx context.Context, b remote.Bucket) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Minute)
	defer cancel()
	const batch = 1000
	var keys []string
	for o, err := range b.List(ctx, remote.ListOptions{}) {
		if err != nil {
			return fmt.Errorf("delete the benchmark's objects in %s: %w", b, err)
		}
		keys = append(keys, o.Key)
	}
	for len(keys) > 0 {
		n := min(batch, len(keys))
		if err := b.Delete(ctx, keys[:n]...); err != nil {
			return fmt.Errorf("delete the benchmark's objects in %s: %w", b, err)
		}
		keys = keys[n:]
	}
	return nil
}

// time runs and measures one rebuild.
func (o *RebuildOptions) time(ctx context.Context, b remote.Bucket, dry bool) (*RebuildTiming, error) {
	c := o.Config
	c.DataDir = filepath.Join(o.Work, "rebuilt")
	cpu := cpuSeconds()
	rep, err := gateway.Rebuild(ctx, c, gateway.RebuildDeps{DryRun: dry, Bucket: b, Log: o.Log})
	if err != nil {
		return nil, err
	}
	if !rep.Whole() {
		return nil, errors.New("the rebuild reported missing data")
	}
	found := 0
	for _, p := range rep.Partitions {
		found += p.Segments
	}
	if found != o.Segments {
		return nil, fmt.Errorf("the rebuild found %d of the %d segments that the benchmark generated", found, o.Segments)
	}
	return &RebuildTiming{
		Seconds: rep.Seconds, SegmentsPerSecond: over(float64(o.Segments), rep.Seconds),
		Lists: rep.Lists, Gets: rep.Gets, Stats: rep.Stats, CPUSeconds: cpuSeconds() - cpu,
	}, nil
}

// make fills the bucket with what a stopped node leaves: a claim, a snapshot and segments.
func (o *RebuildOptions) make(ctx context.Context, b remote.Bucket) (err error) {
	first, err := o.store("made.db")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, first.Close()) }()
	session, err := first.OpenSession(ctx, 1)
	if err != nil {
		return err
	}
	topic, err := first.CreateTopic(ctx, session, control.NewTopic{Name: TopicPrefix, Partitions: int32(o.Partitions)})
	if err != nil {
		return err
	}
	st, err := first.Dump(ctx)
	if err != nil {
		return err
	}
	segments, err := o.segments(ctx, b, st.Cluster, topic)
	if err != nil {
		return err
	}
	st.Segments = segments[:o.Segments*o.Known/100]
	st.Sort()
	known, err := o.store("known.db")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, known.Close()) }()
	if err := known.Load(ctx, st); err != nil {
		return err
	}
	claim, err := control.AcquireClaim(ctx, b, control.ClaimOptions{Cluster: st.Cluster, Node: 1, Instance: uuid.NewString(), Now: time.Now, Log: o.Log})
	if err != nil {
		return err
	}
	return errors.Join(control.NewJournal(b, known, claim, o.Log).Snapshot(ctx), claim.Release(ctx))
}

func (o *RebuildOptions) store(name string) (*sqlite.Store, error) {
	return sqlite.Open(fsys.OS{}, filepath.Join(o.Work, name), sqlite.Options{})
}

// segments writes the objects of every segment and returns their metadata. Each partition's
// segments are in offset order.
func (o *RebuildOptions) segments(ctx context.Context, b remote.Bucket, cluster string, t control.Topic) ([]tiers.RemoteSegment, error) {
	records := make([]byte, 4<<10)
	indexes := make([]byte, o.CompanionBytes)
	fill(records, FillRandom, 1)
	fill(indexes, FillRandom, 2)
	out := make([]tiers.RemoteSegment, o.Segments)
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(uploads)
	for i := range out {
		g.Go(func() (err error) {
			out[i], err = o.segment(gctx, b, cluster, t, i, records, indexes)
			return err
		})
	}
	return out, g.Wait()
}

func (o *RebuildOptions) segment(ctx context.Context, b remote.Bucket, cluster string, t control.Topic, i int, records, indexes []byte) (tiers.RemoteSegment, error) {
	part := t.Partitions[i%o.Partitions]
	base := tiers.Offset(i/o.Partitions) * recordsPerSegment
	s := tiers.RemoteSegment{
		Partition: tiers.PartitionID{Topic: t.ID, Index: int32(i % o.Partitions)}, Gen: part.Gen,
		Base: base, End: base + recordsPerSegment, Epochs: tiers.Lineage{{Epoch: part.Epoch, Start: base}}, State: tiers.CopyFinished,
		MaxTimestamp: time.Now().UnixMilli(), Size: int64(len(records)), CRC32C: remote.CRC32C(records),
		CopierEpoch: part.Epoch, Copier: 1, CreatedAt: time.Now().UTC(),
	}
	if _, err := rand.Read(s.ID[:]); err != nil {
		return s, err
	}
	meta, err := remote.EncodeMeta(&remote.SegmentMeta{
		Cluster: cluster, TopicName: t.Name, Segment: s, ChunkCRC: []uint32{s.CRC32C}, OffsetIndex: indexes,
		Lineage: tiers.Lineage{{Epoch: part.Epoch, Start: 0}},
	})
	if err != nil {
		return s, err
	}
	s.MetaSize = int64(len(meta))
	if _, err := b.Put(ctx, remote.SegmentKey(s), remote.BytesBody(records), remote.PutOptions{}); err != nil {
		return s, err
	}
	_, err = b.Put(ctx, remote.MetaKey(s), remote.BytesBody(meta), remote.PutOptions{})
	return s, err
}
