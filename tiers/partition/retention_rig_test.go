package partition

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/plan"
)

// keep are retention settings for tests: forever, unless changed.
func keep(change func(*Retention)) Retention {
	none := plan.Limits{Bytes: plan.Forever, Age: plan.Forever}
	r := Retention{On: true, Total: none, Local: none}
	change(&r)
	return r
}

// hour is the clock of the tests of retention; records are stamped relative to it.
// Files get the machine's time, so it is near that.
var hour = time.Now().Truncate(time.Millisecond)

// clocked is a world with a clock that stands still.
func clocked(t *testing.T, clock *time.Time, r Retention) *world {
	t.Helper()
	w := newWorld(t)
	*clock = hour
	w.now = func() time.Time { return *clock }
	w.config.Retention = r
	return w
}

// stamped appends a segment of n records with this time and closes it.
func (d *driven) stamped(at time.Time, n int) {
	d.t.Helper()
	for i := range n {
		d.must(build(batch.Builder{ProducerID: -1}, at.UnixMilli(), fmt.Sprintf("record %d", int(d.View().LogEnd)), "x"+strings.Repeat("y", i)))
	}
	d.roll()
}

// retain runs a pass and everything that follows from it.
func (d *driven) retain() error {
	d.t.Helper()
	response := make(chan error, 1)
	d.step(func(s *state) { s.retention.addWaiter(s, response) })
	d.runAll()
	for range 10 {
		if d.s.untilWake() > 0 {
			break
		}
		d.step((*state).onTick)
		d.runAll()
	}
	select {
	case err := <-response:
		return err
	default:
		d.t.Fatal("retention did not return")
		return nil
	}
}

func (d *driven) mustRetain() {
	d.t.Helper()
	if err := d.retain(); err != nil {
		d.t.Fatal(err)
	}
}

// on is where the disk begins, regardless of the log start.
func (d *driven) on() tiers.Offset { return d.s.local.Segments()[0].Base }

func (w *world) wantBucket(t *testing.T, segments int) {
	t.Helper()
	if keys := w.bucket.Keys(""); !slices.Equal(keys, w.rows.keysOf()) || len(keys) != 2*segments {
		t.Fatalf("%d keys in the bucket, want %d segments: %v\nrows %v", len(keys), segments, keys, w.rows.list())
	}
}

// mustRetainOr runs a pass that may leave undone what fails for this reason.
func (d *driven) mustRetainOr(reason error) {
	d.t.Helper()
	if err := d.retain(); err != nil && !errors.Is(err, reason) {
		d.t.Fatal(err)
	}
}
