package multinode

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/seal"
)

// Node B leads and appends offsets 80-99, which A never gets. A is elected, appends its own 80-99,
// and the topic is sealed at 100 while B is down. When B leads again, only A's records are served.
func TestDivergedLeaderReturnsAfterTheSeal(t *testing.T) {
	t.Parallel()
	const a, b = 1, 2
	for name, uploaded := range map[string]bool{"unreplicated tail": false, "uploaded segment that crosses the seal": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, "STRANDLINE_CLUSTER_REPLICA_LAG=5m")
			r.start(a, b)
			r.create("t", [][]int32{{b, a}})
			r.produce("t", values("common", 0, 80))
			r.await("t", healthy)
			if uploaded {
				r.stop(a)
				r.produce("t", values("B", 80, 120))
				r.must(r.admin(b).AlterConfigs(r.ctx(), "t", map[string]*string{"unclean.leader.election.enable": new("true")}))
				r.nodes[b].Kill()
				r.start(a)
			} else {
				r.nodes[b].peers.Freeze(true)
				r.produce("t", values("B", 80, 100), kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
				r.nodes[b].Kill()
				r.nodes[b].peers.Reset()
				r.nodes[b].peers.Freeze(false)
			}
			r.await("t", without(b))
			r.produce("t", values("A", 80, 100))
			if uploaded { // B, again the only in-sync replica, uploads 0-119, and A is elected uncleanly
				r.nodes[a].Kill()
				r.start(b)
				r.expect("t", values("common", 0, 80), values("B", 80, 120))
				r.upload(b, "t")
				r.nodes[b].Kill()
				r.start(a)
			}
			r.expect("t", values("common", 0, 80), values("A", 80, 100))

			_, err := r.admin(a).Switch(r.ctx(), "t", client.Switch{Action: client.SwitchStart})
			r.rejected(err, "--allow-offline-replicas")
			_, err = r.admin(a).Switch(r.ctx(), "t", client.Switch{Action: client.SwitchStart, AllowOfflineReplicas: true})
			r.must(err)
			r.await("t", func(p control.Partition) bool { return p.Seal.Phase == seal.Phase2 && p.Seal.Offset == 100 })
			r.produce("t", values("A", 100, 110))

			r.start(b)
			r.await("t", healthy)
			r.stop(a)
			r.produce("t", values("after", 110, 130))
			r.expect("t", values("common", 0, 80), values("A", 80, 110), values("after", 110, 130))
			if !strings.Contains(r.nodes[b].Log(), "recreated") {
				t.Error("B's log was not recreated")
			}
		})
	}
}

// A replica that has written nothing of its own continues after what the old leader uploaded.
func TestUncleanElectionKeepsUploadedRecords(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(1, 2)
	r.create("t", [][]int32{{2, 1}})
	r.produce("t", values("v", 0, 80))
	r.stop(1)
	r.produce("t", values("v", 80, 120))
	r.upload(2, "t")
	r.nodes[2].Kill()
	r.start(1)
	r.must(r.admin(1).AlterConfigs(r.ctx(), "t", map[string]*string{"unclean.leader.election.enable": new("true")}))
	r.produce("t", values("v", 120, 130))
	r.expect("t", values("v", 0, 130))
}
