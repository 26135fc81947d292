package partition

import (
	"context"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// Batches queued while the loop is busy keep their order and share one sync. A withdrawn
// batch is not written.
func TestPipelinedAppends(t *testing.T) {
	w := newWorld(t)
	f := w.useFaults()
	o := w.open()
	defer w.close(o)
	busy := make(chan struct{})
	o.mail <- loopRequest{step: func(*state) { <-busy }, ran: make(chan struct{})}
	before := len(f.Ops(fsys.OpAnySync))
	var pending []*PendingAppend
	for range 5 {
		p, err := o.StartAppend(t.Context(), AppendRequest{Batch: one("a")})
		if err != nil {
			t.Fatal(err)
		}
		pending = append(pending, p)
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := pending[0].Wait(canceled); tiers.KindOf(err) != tiers.TimedOut {
		t.Errorf("withdrawn batch: %v", err)
	}
	close(busy)
	for i, p := range pending[1:] {
		if r, err := p.Wait(t.Context()); err != nil || r.Base != tiers.Offset(i) {
			t.Errorf("batch %d: %+v, %v", i, r, err)
		}
	}
	syncs := 0
	for _, op := range f.Ops(fsys.OpAnySync)[before:] {
		if strings.HasSuffix(op.Name, ".log") {
			syncs++
		}
	}
	if syncs != 1 {
		t.Errorf("got %d syncs, want 1", syncs)
	}
}
