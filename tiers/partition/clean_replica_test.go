package partition

import (
	"testing"

	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// compact runs a pass on a driven owner.
func (d *driven) compact() CompactionResult {
	d.t.Helper()
	result := make(chan CompactionResult, 1)
	d.step(func(s *state) { s.cleaner.request(s, passCall{result: result}) })
	d.serve(d.take("clean.pass"))
	return <-result
}

func (d *driven) runAllWithPasses() {
	for len(d.jobs) > 0 {
		d.serve(d.take(d.jobs[0].point().Name))
	}
}

// serve runs a job and its calls to the loop.
func (d *driven) serve(j job) {
	var out outcome
	d.serveCall(func() { out = j.run(d.t.Context(), d.tools()) })
	d.step(out.on)
}

// serveCall acts as the loop until call returns.
func (d *driven) serveCall(call func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		call()
	}()
	for {
		select {
		case m := <-d.mail:
			d.step(m.step)
			close(m.ran)
		case <-done:
			return
		}
	}
}

func compactedCluster(t *testing.T, tiered bool) *cluster {
	t.Helper()
	return newClusterWith(t, 2, func(w *world) {
		w.config.Remote, w.config.Compaction = tiered, Compaction{On: true, MinDirtyRatio: 1}
		w.tweak = func(d *Deps) { d.Cleaner.Rewrites = w.rows }
	})
}

func TestFollowerCopiesACompactedLog(t *testing.T) {
	c := compactedCluster(t, false)
	defer c.end()
	for range 2 {
		c.nodes[1].fill(4) // all with the same key
		c.sync(2)
		c.elect(1)
	}
	c.nodes[1].roll()
	if res := c.nodes[1].compact(); res.Err != nil || res.Superseded != 7 {
		t.Fatalf("%+v", res)
	}
	c.crash(2, func(*mem.FS) *mem.FS { return mem.New() })
	for range 6 {
		if err := c.take(2, c.sendFetch(2, 1)); err != nil { // one batch at a time, so fetches start in holes
			t.Fatal(err)
		}
	}
	c.want(2, "{1:0, 2:4} [0,8) HW 8")
}

func TestCleanerMergesOverlappingUploads(t *testing.T) {
	c := compactedCluster(t, true)
	defer c.end()
	first, second := c.nodes[1], c.nodes[2]
	for _, closes := range []*member{second, first, second} { // the replicas roll at different offsets
		first.fill(2)
		c.sync(2)
		closes.roll()
	}
	first.runAll()
	second.w.config.Compaction.On = false // the uploads of a compacted topic do not overlap
	c.elect(2)
	c.sync(1)
	second.runAll()
	if rows := c.first.rows.list(); len(rows) != 2 || rows[1] != "[2,6) copy-finished" {
		t.Fatalf("no overlap: %v", rows)
	}
	second.s.config.Compaction.On = true
	res := second.compact()
	second.runAll()
	if got, rows := readAll(t, second.Owner, ReadCommitted), c.first.rows.list(); res.Err != nil || len(got) != 1 || got[5] != "record 5" || len(rows) != 1 {
		t.Fatalf("after %+v the log is %v in %v", res, got, rows)
	}
}

// A rewrite that began before a due reload would discard it, and could do so for a whole pass.
func TestM1RewriteWaitsForAReload(t *testing.T) {
	c := compactedCluster(t, true)
	defer c.end()
	l := c.nodes[1]
	l.fill(4)
	c.sync(2)
	l.roll()
	l.runAll()
	result := make(chan CompactionResult, 1)
	l.step(func(s *state) { s.cleaner.request(s, passCall{result: result}) })
	pass := l.take("clean.pass")
	l.step(func(s *state) { s.catalog.Invalidate() })
	reload := l.take("index.reload")

	done := make(chan outcome, 1)
	go func() { done <- pass.run(t.Context(), l.tools()) }()
	for len(result) == 0 {
		select {
		case m := <-l.mail:
			l.step(m.step)
			if len(l.s.cleaner.reloads) > 0 {
				l.step(reload.run(t.Context(), l.tools()).on)
			}
			close(m.ran)
		case out := <-done:
			l.step(out.on)
		}
	}
	if r := <-result; r.Err != nil || r.Written != 1 || !l.s.catalog.Settled() {
		t.Errorf("%+v, settled %t", r, l.s.catalog.Settled())
	}
}
