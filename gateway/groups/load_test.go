package groups

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/gateway/groups/classic"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// TestCrowd: a repeatedly rebalancing group of 1,000 members and 1,000 committing groups do not
// starve the heartbeats of another group.
func TestCrowd(t *testing.T) {
	const crowd, rebalances = 1000, 3
	store, err := sqlite.Open(fsys.OS{}, t.TempDir()+"/control.db", sqlite.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	s := newStand(t, store, Limits{InitialDelay: 200 * time.Millisecond})
	defer s.stop()
	quiet := s.started("quiet", 1)[0]
	stop, done := make(chan struct{}), make(chan []time.Duration)
	go func() {
		var took []time.Duration
		for {
			select {
			case <-stop:
				done <- took
				return
			case <-time.After(5 * time.Millisecond):
			}
			before := time.Now()
			if err := quiet.beat(); err != nil {
				t.Errorf("heartbeat: %v", err)
			}
			took = append(took, time.Since(before))
		}
	}()

	var all sync.WaitGroup
	began := time.Now()
	for i := range crowd {
		large, small := &member{s: s, group: "large"}, &member{s: s, group: fmt.Sprint("small-", i)}
		all.Go(func() {
			if err := small.join("m"); err != nil {
				t.Error(err)
				return
			}
			if err := small.sync(); err != nil {
				t.Error(err)
			}
			for n := range 5 {
				if err := small.commit(tiers.Offset(n)); err != nil {
					t.Error(err)
				}
			}
		})
		all.Go(func() {
			for n := range int32(rebalances) {
				for large.generation <= n { // until it is in the next one
					err := large.join(fmt.Sprint("m", i))
					if k := tiers.KindOf(err); err != nil && k != tiers.RebalanceInProgress {
						t.Error(err)
						return
					}
					if large.generation > n {
						err = large.sync()
					}
					if k := tiers.KindOf(err); err != nil && k != tiers.RebalanceInProgress {
						t.Error(err)
						return
					}
				}
			}
		})
	}
	all.Wait()
	took := time.Since(began)
	close(stop)
	beats := <-done
	slices.Sort(beats)
	t.Logf("%v for everything; heartbeats of the quiet group: %d, median %v, 99 of 100 within %v, longest %v", took, len(beats), beats[len(beats)/2], beats[len(beats)*99/100], beats[len(beats)-1])
	if p99 := beats[len(beats)*99/100]; p99 > time.Second {
		t.Errorf("a heartbeat takes %v", p99)
	}
	if d, err := s.Describe(t.Context(), "large"); err != nil || d.State == classic.Empty || d.Generation < rebalances {
		t.Errorf("%s, generation %d, %v", d.State, d.Generation, err)
	}
}
