package simulation

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/tiers"
	owner "github.com/strandline-io/strandline/tiers/partition"
)

// slowCopier delays the jobs that fill the local log of an object-first partition.
type slowCopier struct {
	w        *world
	stuck    atomic.Bool
	rebuilds atomic.Int32
}

func (s *slowCopier) Go(p owner.Point, f func()) {
	rebuilds := strings.HasPrefix(p.Name, "rebuild.")
	if rebuilds {
		s.rebuilds.Add(1)
	}
	go func() {
		for wait := rebuilds || p.Name == "consolidate.read"; wait; wait = s.stuck.Load() && s.w.ctx.Err() == nil {
			s.w.sleep(3 * time.Second)
		}
		f()
	}()
}

func TestPruningWaitsForASlowFollowerButNotForever(t *testing.T) {
	var slow slowCopier
	directedAfter(t, intercepting(func(m *machine, d *gateway.Deps) {
		if m.id == 2 {
			d.Scheduler = &slow
		}
	}), func(w *world, a, b, _ *machine) {
		slow.w = w
		p := w.createOn("t", settings{"diskless.enable": "true"}, a, b)
		leader, end := w.awaitLeader(p), tiers.Offset(0)
		upload := func() {
			w.produce(p, "x")
			end++
			w.await("the leader's copy", func() bool { return leader.View().LocalLogEnd == end })
			w.must(leader.Roll(w.ctx))
			w.must(leader.CopyAll(w.ctx))
		}
		for range 15 {
			upload()
			w.sleep(time.Second)
		}
		w.require(slow.rebuilds.Load() <= 1, "the follower rebuilt its log %d times", slow.rebuilds.Load())

		slow.stuck.Store(true)
		upload()
		w.awaitEqual("pruning without the follower", func() any { return leader.View().WAL.Start }, end)
		slow.stuck.Store(false)
		follower := checked(b.broker().Owner("t", 0))(w)
		w.await("the follower", func() bool { return follower.View().LocalLogEnd == end })
	})
}
