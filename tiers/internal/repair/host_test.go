package repair

// A leader with a real local log and a bucket in memory, for the tests of whole passes.

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

const noProducer = -1

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func checked[T any](v T, err error) T {
	must(err)
	return v
}

// data returns a batch with one record, which is transactional if it has a producer.
func data(at tiers.Offset, producer int64, value string) []byte {
	builder := batch.Builder{ProducerID: producer, Transactional: producer != noProducer}
	b := checked(builder.Build([]batch.Record{{Value: []byte(value)}}))
	batch.Stamp(b, at, 1)
	return b
}

// marker ends the transaction of producer 7.
func marker(at tiers.Offset, commit bool) []byte {
	b := checked(local.Marker{ProducerID: 7, Commit: commit}.Batch(time.Time{}))
	batch.Stamp(b, at, 1)
	return b
}

type testHost struct {
	Host
	Uploader
	id       tiers.PartitionID
	lineage  tiers.Lineage
	log      *local.Log
	bucket   *memory.Bucket
	index    *remoteindex.Index
	segments byte
	tune     func(*view.View)
	uploaded map[tiers.Offset][]byte // by base offset
}

// newHost returns a leader whose local log begins at an offset. A nil batch rolls it.
func newHost(t *testing.T, start tiers.Offset, batches ...[]byte) *testHost {
	t.Helper()
	h := &testHost{
		id: tiers.PartitionID{Topic: tiers.TopicID{1}}, lineage: tiers.Lineage{{Epoch: 1}}, bucket: memory.New(),
		tune: func(*view.View) {}, uploaded: map[tiers.Offset][]byte{},
	}
	h.index = checked(remoteindex.New(h.id, 1, nil))
	files, out := mem.New(), hclog.NewNullLogger()
	must(files.MkdirAll("/data", 0o700))
	o := local.Options{
		FS: files, Dir: "/data/t-0", ID: h.id, Gen: 1, Now: time.Now, Log: out,
		Disk:   checked(local.OpenDisk(files, "/data", out)),
		Config: local.Config{SegmentBytes: 1 << 30, SegmentAge: time.Hour, IndexBytes: 1 << 20, IndexInterval: 4096},
		Empty:  local.Start{At: start, Lineage: h.lineage},
	}
	var err error
	h.log, _, err = local.Open(o)
	must(err)
	for _, b := range batches {
		h.append(b)
	}
	return h
}

func (h *testHost) append(b []byte) {
	if b == nil {
		must(h.log.Roll())
		return
	}
	must(h.log.Append(b, []batch.Header{checked(batch.Parse(b))}))
}

func (h *testHost) newID() tiers.SegmentID {
	h.segments++
	return tiers.SegmentID{h.segments}
}

func (h *testHost) view() *view.View {
	end := h.log.LogEnd()
	v := &view.View{
		Lineage: h.lineage, Committed: end, End: end,
		Leads: true, Tiered: true, IndexComplete: true, Index: h.index,
		Files: view.NewFiles(h.log.Snapshot()), LocalLineage: h.lineage, LocalLogEnd: end,
	}
	v.LocalLogStart = v.Files.Start()
	h.tune(v)
	return v
}

func (h *testHost) disk() Source { return Disk(h.view()) }

func (h *testHost) CloseActive(context.Context, *view.View) error { return h.log.Roll() }

func (h *testHost) Swap(_ context.Context, _ *view.View, _ tiers.Offset, c *local.Cleaned) error {
	return h.log.Swap(c)
}

func (h *testHost) Prepend(_ context.Context, _ *view.View, c *local.Cleaned) error {
	return h.log.Prepend(c)
}

// Upload replaces any segment with the same base offset.
func (h *testHost) Upload(ctx context.Context, _ *view.View, row tiers.RemoteSegment, f *local.SegmentFiles) error {
	row.ID, row.Partition, row.Gen, row.State = h.newID(), h.id, 1, tiers.CopyFinished
	row.Epochs = h.lineage.TruncateStart(row.Base)
	s := upload.Segment{Row: row, Lineage: h.lineage, Name: tiers.TopicPartition{Topic: "t"}}
	must(s.Put(ctx, h.bucket, f))
	h.uploaded[row.Base] = checked(io.ReadAll(io.NewSectionReader(f.Log, 0, f.Segment.Size)))
	rows := []tiers.RemoteSegment{s.Row}
	for old := range h.index.All() {
		if old.Base != row.Base {
			rows = append(rows, old)
		}
	}
	h.index = checked(remoteindex.New(h.id, 1, rows))
	return nil
}

// put uploads a segment without aborted transactions.
func (h *testHost) put(ctx context.Context, row tiers.RemoteSegment, batches ...[]byte) {
	c := checked(h.log.Snapshot().NewCleaned(row.Base, row.End, h.newID()))
	defer c.Close()
	for _, b := range batches {
		must(c.Append(b))
	}
	must(h.Upload(ctx, nil, row, checked(c.Finish(nil))))
}

func (h *testHost) restoreFrom(ctx context.Context, replica Source) error {
	p := &Pass{
		Host: h, Uploader: h, Latest: h.view, Damage: NewLog(hclog.NewNullLogger()), NewID: h.newID,
		Replicas: []Source{replica}, Cache: remote.NewCache(h.bucket, remote.CacheOptions{}), Recovering: true,
	}
	return p.restoreHoles(ctx)
}
