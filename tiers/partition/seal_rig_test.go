package partition

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
	"github.com/strandline-io/strandline/tiers/wal"
)

// discardStore is the wal.Store of a WAL that has no peers and is never reopened.
type discardStore struct{}

func (discardStore) Append(context.Context, int64, []byte) error           { return nil }
func (discardStore) Checkpoint(context.Context, int64, []byte) error       { return nil }
func (discardStore) Read(context.Context, int64) ([]byte, [][]byte, error) { return nil, nil, nil }

// sharedWAL opens one WAL for all nodes of a test. In testenv/simulation each node has its own.
func sharedWAL(t *testing.T) *wal.WAL {
	t.Helper()
	w, err := wal.Open(t.Context(), wal.Options{
		Bucket: memory.New(), Store: discardStore{}, Generation: 1, Log: hclog.NewNullLogger(),
		CheckClaim: func(context.Context) error { return nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.Close(context.Background()) })
	return w
}

// appendToWAL commits the batches in one WAL object.
func (d *driven) appendToWAL(calls []*appendCall) {
	d.t.Helper()
	commits := make([]*wal.Pending, len(calls))
	for i, c := range calls {
		commits[i], c.err = d.wal.Append(d.t.Context(), c.data, c.header)
	}
	for i, c := range calls {
		if c.err == nil {
			c.result.Base, _, c.err = commits[i].Wait(d.t.Context())
		}
	}
	d.runUntilIdle()
}

func (d *driven) jobIndex(prefix string) int {
	return slices.IndexFunc(d.jobs, func(j job) bool { return strings.HasPrefix(j.point().Name, prefix) })
}

// runOnly runs the jobs with each of the name prefixes in turn, until none is left.
func (d *driven) runOnly(prefixes ...string) {
	d.t.Helper()
	d.runUntilIdle()
	for _, prefix := range prefixes {
		for i := d.jobIndex(prefix); i >= 0; i = d.jobIndex(prefix) {
			d.run(d.jobs[i].point().Name)
		}
	}
}

// localLog describes the local log: its lineage and the offsets on disk.
func (d *driven) localLog() string {
	l := d.s.local
	return fmt.Sprintf("%s [%d,%d)", l.Lineage(), l.LocalLogStart(), l.LogEnd())
}

func (d *driven) localBases() (bases []tiers.Offset) {
	for _, s := range d.s.local.Segments() {
		bases = append(bases, s.Base)
	}
	return bases
}

// evictUploaded deletes as many local segments as local retention may.
func (d *driven) evictUploaded() {
	d.t.Helper()
	d.step(func(s *state) { s.evictor.evictTo(s, s.view.RemoteEnd) })
	d.runOnly("free")
}

func (c *cluster) phase() seal.Phase { return c.first.id.Seal.Phase }

// transition changes the partition's row. The nodes are not notified.
func (c *cluster) transition(f func(*seal.Partition) error) error {
	p := seal.Partition{State: c.first.id.Seal, LeaderEpoch: c.epoch, Start: c.first.rows.start}
	err := f(&p)
	c.first.id.Seal, c.epoch, c.first.rows.epoch, c.first.rows.start = p.State, p.LeaderEpoch, p.LeaderEpoch, p.Start
	return err
}

func accepting(r seal.Proposal) func(*seal.Partition) error {
	return func(p *seal.Partition) error { return p.Advance(r) }
}

func emptyDisk(*mem.FS) *mem.FS { return mem.New() }

// The nodes of a sealRig.
const (
	nodeA tiers.NodeID = 1 + iota
	nodeB
	nodeC
)

// sealRig is a cluster with a WAL. Only in-sync replicas learn of changes; the others are offline.
type sealRig struct {
	*cluster
	a, b, c *member
	now     time.Time
	origin  int64 // the timestamp of offset 0; each offset adds a millisecond
}

func withSealRig(t *testing.T, f func(*sealRig)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		r, log := &sealRig{now: time.Now(), origin: time.Now().Add(-time.Hour).UnixMilli()}, sharedWAL(t)
		r.cluster = newLeaderless(t, 3, func(w *world) {
			w.wal, w.now, w.config.Retention = log, func() time.Time { return r.now }, keep(nothing)
			t.Cleanup(func() { w.cache.Close() })
		})
		r.a, r.b, r.c = r.nodes[nodeA], r.nodes[nodeB], r.nodes[nodeC]
		f(r)
	})
}

func (r *sealRig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// equal compares the printed forms of two values.
func (r *sealRig) equal(got, want any) {
	r.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		r.t.Fatalf("got %v, want %v", got, want)
	}
}

// appoint stores a leader epoch and its in-sync replicas, of which the first leads.
func (r *sealRig) appoint(epoch tiers.LeaderEpoch, inSync ...tiers.NodeID) {
	r.epoch, r.leads, r.first.rows.epoch, r.first.rows.inSync = epoch, inSync[0], epoch, inSync
}

func (r *sealRig) lead(epoch tiers.LeaderEpoch, inSync ...tiers.NodeID) {
	r.t.Helper()
	r.appoint(epoch, inSync...)
	r.notify()
}

func (r *sealRig) notify() {
	r.t.Helper()
	for _, n := range r.first.rows.inSync {
		r.assume(n)
	}
	r.sync(r.first.rows.inSync[1:]...)
}

func (r *sealRig) apply(f func(*seal.Partition) error) {
	r.t.Helper()
	r.must(r.transition(f))
	r.notify()
}

func (r *sealRig) ready() bool {
	_, ready := r.nodes[r.leads].Proposal()
	return ready
}

// advance stores the next phase, for which the leader must be ready.
func (r *sealRig) advance() {
	r.t.Helper()
	p, ready := r.nodes[r.leads].Proposal()
	r.equal(ready, true)
	r.apply(accepting(p))
}

func (r *sealRig) switchTo(phase seal.Phase) {
	r.t.Helper()
	if r.phase() == seal.Classic {
		r.apply((*seal.Partition).Begin)
	}
	for r.phase() < phase {
		r.nodes[r.leads].runOnly("copy")
		r.advance()
	}
}

func epochValue(o tiers.Offset, e tiers.LeaderEpoch) string {
	return fmt.Sprintf("%03d of epoch %d", o, e)
}

// batchAt returns ten records of the idempotent producer that writes in this epoch.
func (r *sealRig) batchAt(base tiers.Offset, e tiers.LeaderEpoch) []byte {
	var vs []string
	for o := base; o < base+10; o++ {
		vs = append(vs, epochValue(o, e))
	}
	return build(batch.Builder{ProducerID: int64(e), BaseSequence: int32(base)}, r.origin+int64(base), vs...)
}

// write appends batches up to end and replicates them.
func (r *sealRig) write(end tiers.Offset) {
	r.t.Helper()
	m := r.nodes[r.leads]
	for o := m.View().LogEnd; o < end; o += 10 {
		c := m.append(r.batchAt(o, m.reader.RecordEpoch(r.epoch)))[0]
		r.must(c.err)
		r.equal(c.result.Base, o)
	}
	r.sync(r.first.rows.inSync[1:]...)
}

// writeSegments writes closed segments with these end offsets.
func (r *sealRig) writeSegments(ends ...tiers.Offset) {
	r.t.Helper()
	for _, end := range ends {
		r.write(end)
		r.nodes[r.leads].runOnly("consolidate")
		r.nodes[r.leads].roll()
	}
}

// wantLog checks the leader's lineage, and that a consumer reads exactly its records, in order.
func (r *sealRig) wantLog(lineage string, from, end tiers.Offset) {
	r.t.Helper()
	m := r.nodes[r.leads]
	r.equal(m.log(), fmt.Sprintf("%s [%d,%d) HW %d", lineage, from, end, end))
	for from < end {
		from = r.readFrom(m, from)
	}
	r.equal(from, end)
}

// readFrom verifies the records of one fetch and returns their end offset.
func (r *sealRig) readFrom(m *member, from tiers.Offset) tiers.Offset {
	r.t.Helper()
	res, err := m.Read(r.t.Context(), readAt(from))
	r.must(err)
	r.equal(len(res.Records) > 0, true)
	next := from - from%10
	for b := range batch.Split(res.Records) {
		r.equal(b.BaseOffset, next)
		r.equal(b.LeaderEpoch, res.View.Lineage.EpochFor(b.Last()))
		for o, v := range values(r.t, b.Bytes) {
			r.equal(v, epochValue(o, b.LeaderEpoch))
		}
		next = b.Next()
	}
	return next
}

func (r *sealRig) wantReadError(m *member, from tiers.Offset, kind tiers.Kind) {
	r.t.Helper()
	_, err := m.Read(r.t.Context(), readAt(from))
	wantKind(r.t, err, kind)
}

// uploaded lists the readable remote segments.
func (r *sealRig) uploaded() string {
	var out []string
	for _, s := range slices.SortedFunc(maps.Values(r.first.rows.byID), func(a, b tiers.RemoteSegment) int { return slices.Compare(a.ID[:], b.ID[:]) }) {
		if s.State == tiers.CopyFinished {
			out = append(out, fmt.Sprintf("[%d,%d)%s", s.Base, s.End, s.Epochs))
		}
	}
	return strings.Join(out, " ")
}

func (r *sealRig) walRange() seal.Range {
	s := r.nodes[r.leads].wal.Status()
	return seal.Range{From: s.Start, End: s.End}
}

func (r *sealRig) listOffsets(timestamps ...int64) (out []tiers.Offset) {
	r.t.Helper()
	for _, ts := range timestamps {
		at, err := r.nodes[r.leads].ListOffset(r.t.Context(), ts, ReadUncommitted, tiers.NoEpoch)
		r.must(err)
		out = append(out, at.Offset)
	}
	return out
}

// trimTo deletes the records below an offset without running other jobs.
func (r *sealRig) trimTo(o tiers.Offset) {
	r.t.Helper()
	m := r.nodes[r.leads]
	result := m.startTrim(o)
	m.runOnly("start.raise")
	r.equal(<-result, logStartResult{start: o})
}

// forked leaves A as the leader with {0:0, 2:80} up to 100. B is offline with {0:0, 1:80} up to
// endB, and C with {0:0} up to 80.
func (r *sealRig) forked(endB tiers.Offset) {
	r.t.Helper()
	r.lead(0, nodeA, nodeB, nodeC)
	r.writeSegments(50)
	r.write(80)
	r.lead(1, nodeB)
	r.writeSegments(endB)
	r.lead(2, nodeA)
	r.write(100)
}

// forkedInBucket is forked, after which B has uploaded [0,120) and A leads epoch 4.
func (r *sealRig) forkedInBucket() {
	r.t.Helper()
	r.forked(120)
	r.lead(3, nodeB)
	r.b.runOnly("copy")
	r.lead(4, nodeA)
	r.equal(r.uploaded(), "[0,120){0:0, 1:80}")
}

// crossing leaves A in phase 1 with {2:0}, seal 100 and object-first epoch 5. B is offline with
// {2:0, 3:100} up to 120, all of it uploaded.
func (r *sealRig) crossing() {
	r.t.Helper()
	r.lead(2, nodeB, nodeA)
	r.writeSegments(50)
	r.write(100)
	r.lead(3, nodeB)
	r.writeSegments(120)
	r.b.runOnly("copy")
	// A classic leader would continue after B's segments, so they are hidden until the seal.
	rows := maps.Clone(r.first.rows.byID)
	clear(r.first.rows.byID)
	r.lead(4, nodeA)
	r.switchTo(seal.Pending)
	r.first.rows.byID = rows
	r.advance()
	r.equal(r.uploaded(), "[0,50){2:0} [50,120){2:50, 3:100}")
}

// switchedLineage is the lineage after forked and a switch.
const switchedLineage = "{0:0, 2:80, 3:100}"

// switched is forked, followed by a switch to phase 2.
func (r *sealRig) switched() {
	r.t.Helper()
	r.forked(100)
	r.switchTo(seal.Phase2)
}
