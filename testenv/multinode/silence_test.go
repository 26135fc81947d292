package multinode

import (
	"os"
	"testing"
	"time"
)

// The network discards the traffic of the nodes' open database connections, first as a firewall that
// loses its state, and then during a failover.
func TestSilentDatabaseConnections(t *testing.T) {
	if os.Getenv("STRANDLINE_SOAK") == "" {
		t.Skip("set STRANDLINE_SOAK to run this test; TestHosting in gateway/control/postgres covers the store")
	}
	r := newRig(t)
	r.start(1, 2, 3)
	r.create("classic", spread())
	r.create("object-first", spread(), "diskless.enable=true")
	l := r.startLoad("classic", "object-first")
	for _, restart := range []bool{false, true} {
		l.awaitProgress()
		for _, n := range r.nodes {
			n.db.Silence()
		}
		if restart {
			r.pg.Stop()
			r.must(r.pg.Resume(r.ctx()))
		}
		began := time.Now()
		l.awaitProgress()
		l.awaitProgress() // the first call may count records that were in flight
		t.Logf("all partitions were served again after %s", time.Since(began))
	}
	l.finish()
}
