package simulation

import (
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
)

func TestIdleClusterLogsNoWarnings(t *testing.T) {
	defaults := func(c *gateway.Config) {
		d := gateway.DefaultConfig()
		c.Cluster.Lease, c.SnapshotInterval, c.RetentionCheck = d.Cluster.Lease, d.SnapshotInterval, d.RetentionCheck
	}
	scenarioWith(t, defaults, []*topic{{name: "t", partitions: 3}}, func(w *world) {
		w.sleep(10 * time.Second)
		before := w.log.tail(1000, "[WARN]")
		w.sleep(150 * time.Second)
		if after := w.log.tail(1000, "[WARN]"); after != before {
			w.fail("warnings:\n%s", after[len(before):])
		}
	})
}
