package multinode

import (
	"fmt"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/testenv/binary"
)

// Release 0.6.0 opens a restored topic as a classic one, and cannot switch it while a replica is offline.
func TestUpgradedControllerFinishesTheRestoreOfAnObjectFirstTopic(t *testing.T) {
	t.Parallel()
	old := binary.Release(t, "0.6.0")
	r := newRig(t, stableLease)
	r.schema = "released" // not opened yet, so the release creates the tables
	r.nodes[1].program = old
	r.start(1)
	r.start(2)
	r.create("t", [][]int32{{1, 2}}, "diskless.enable=true", "min.insync.replicas=1", "strandline.undo.ms=3600000")
	r.produce("t", values("v", 0, 5))
	r.must(r.admin(2).DeleteTopic(r.ctx(), "t"))
	r.eventually(func() error {
		_, err := r.admin(2).RestoreTopic(r.ctx(), client.NewRestore{Topic: "t", DryRun: true})
		return err
	})
	r.stop(2)
	result(r.admin(1).RestoreTopic(r.ctx(), client.NewRestore{Topic: "t"}))(r)
	awaitRestore := func(text string) {
		r.eventually(func() error {
			all, err := r.admin(1).TopicRestores(r.ctx())
			return wantText(fmt.Sprint(all, err), text)
		})
	}
	awaitRestore("diskless.enable is not set yet")

	r.stop(1)
	r.nodes[1].program = ""
	r.start(1, 2)
	awaitRestore(client.RestoreComplete)
	r.useSchema("released")
	r.await("t", func(p control.Partition) bool { return p.Seal.Sealed() })
	r.expect("t", values("v", 0, 5))
}
