package partition

import (
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// diverged is a cluster whose node 1 has led epoch 2 up to 12 and epoch 3 up to 16,
// of which node 2 has never heard. A copy of [6,16) is in the bucket all the same, as
// after an election that was not clean. Node 2 leads epoch 4.
func diverged(t *testing.T) *cluster {
	t.Helper()
	c := newCluster(t, 2)
	c.elect(1)
	c.nodes[1].fill(12)
	c.sync(2)
	c.first.rows.inSync = []tiers.NodeID{1}
	c.elect(1)
	c.nodes[1].fill(4)
	c.want(1, "{2:0, 3:12} [0,16) HW 16")
	c.elect(2)
	for _, s := range []tiers.RemoteSegment{
		{ID: tiers.SegmentID{1}, Base: 0, End: 6, Epochs: tiers.Lineage{{Epoch: 2, Start: 0}}},
		{ID: tiers.SegmentID{2}, Base: 6, End: 16, Epochs: tiers.Lineage{{Epoch: 2, Start: 6}, {Epoch: 3, Start: 12}}},
	} {
		s.Partition, s.Gen, s.State, s.Size = c.first.id.ID, 1, tiers.CopyFinished, 9
		c.first.rows.byID[s.ID] = s
	}
	return c
}

// A replica reads the remote coverage. Before the result is applied, its log is
// truncated and then grows beyond its old end. The result is discarded, because the offsets above
// the truncation now hold other records that are not in the bucket.
func TestStaleCoverageIsNotInstalled(t *testing.T) {
	c := diverged(t)
	defer c.end()
	m := c.nodes[1]
	m.step(func(s *state) { s.catalog.Invalidate() })
	read := m.take("index.reload").run(t.Context(), m.tools()) // rlm.computed
	c.round(1)
	c.want(1, "{2:0} [0,12) HW 12")
	c.nodes[2].fill(9)
	c.round(1)
	c.want(1, "{2:0, 4:12} [0,21) HW 12")
	m.step(read.on) // rlm.install
	if end := m.View().RemoteEnd; end > 12 {
		t.Fatalf("records up to %d count as copied", end)
	}
	m.run("index.reload") // F4: the rows are read again
	if end := m.View().RemoteEnd; end != 12 {
		t.Fatalf("the bucket covers up to %d, want 12 (R14)\n%s", end, m.w.noise)
	}
}

// What cuts nothing is no truncation, and what was read before it counts.
func TestNothingCutNothingLost(t *testing.T) {
	c := diverged(t)
	defer c.end()
	m := c.nodes[2]
	m.step(func(s *state) { s.catalog.Invalidate() })
	read := m.take("index.reload").run(t.Context(), m.tools())
	m.step(func(s *state) {
		if err := s.local.TruncateTo(99); err != nil {
			t.Fatal(err)
		}
	})
	m.step(read.on)
	if !m.s.catalog.Settled() || m.View().RemoteEnd != 12 {
		t.Errorf("the result was dropped: remote end %d", m.View().RemoteEnd)
	}
}

// An upload is in flight when its leader is replaced and its tail is discarded. Its row
// can no longer be finished. The next leader deletes the leftovers and uploads the current records.
func TestCopyOfACutTail(t *testing.T) {
	c := newCluster(t, 2)
	defer c.end()
	l := c.nodes[1]
	l.fill(4)
	c.sync(2)
	l.fill(2)
	c.first.rows.inSync = []tiers.NodeID{1}
	l.step(func(s *state) { s.isr.Others[0].InSync = false })
	l.roll()
	l.run("copy.planned")
	l.run("copy.started")
	finish := l.take("copy.uploaded")
	tools := l.tools()
	// The next leader would finish an upload that has stored records which it lacks (R21).
	if err := l.w.bucket.Delete(t.Context(), l.w.bucket.Keys(remote.TopicsPrefix)...); err != nil {
		t.Fatal(err)
	}
	c.elect(2) // it lacks [4,6)
	finish.run(t.Context(), tools)
	if rows := c.first.rows.list(); len(rows) != 1 || rows[0] != "[0,6) copy-started" {
		t.Fatalf("rows %v", rows)
	}
	c.sync(1)
	c.want(1, "{1:0} [0,4) HW 4")
	n := c.nodes[2]
	n.fill(3)
	c.sync(1)
	n.step(func(s *state) { s.catalog.Invalidate() })
	n.roll()
	n.runAll()
	if rows := c.first.rows.list(); len(rows) != 1 || rows[0] != "[0,7) copy-finished" {
		t.Errorf("rows %v", rows)
	}
	if v := n.View(); v.RemoteEnd != 7 {
		t.Errorf("the bucket covers up to %d", v.RemoteEnd)
	}
}

// The truncation count and the log change in one step of the owner, so a View always
// shows them consistently.
func TestCountGoesWithItsLog(t *testing.T) {
	c := diverged(t)
	defer c.end()
	m := c.nodes[1]
	before := m.View()
	c.round(1)
	after := m.View()
	if before.log.Tokens.Truncations == after.log.Tokens.Truncations || before.Lineage.Last() != 3 || after.Lineage.TruncateEnd(after.LogEnd).Last() != 2 {
		t.Errorf("count %d with lineage %s, then %d with %s", before.log.Tokens.Truncations, before.Lineage, after.log.Tokens.Truncations, after.Lineage)
	}
}
