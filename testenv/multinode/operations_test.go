package multinode

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/kafka"
	"github.com/strandline-io/strandline/testenv/certs"
	"github.com/strandline-io/strandline/tiers"
)

func TestDrain(t *testing.T) {
	t.Parallel()
	r := newRig(t, stableLease)
	r.start(1, 2, 3)
	at := "--admin=" + r.nodes[2].Admin
	r.create("classic", spread())
	r.create("object-first", spread(), "diskless.enable=true")
	l := r.startLoad("classic", "object-first")
	l.awaitProgress()
	r.await("", healthy)
	r.contains(r.cli("cluster", "drain", "1", at), "drained node 1")
	var status string
	r.eventually(func() (err error) { // on a busy machine, a node can be too slow to answer
		status, err = r.run("cluster", "status", "--check", at)
		return err
	})
	r.contains(status, "1 online, drained", r.nodes[1].kafka+" - 0 6/6")
	r.contains(r.cli("topic", "describe", "classic", at), "0 2 1,2,3 1,2,3 -")
	l.awaitProgress()

	r.stop(1)
	_, err := r.run("cluster", "status", "--check", at)
	r.rejected(err, "node 1 is")
	r.start(1)
	r.contains(r.cli("cluster", "status", at), "drained")
	r.cli("cluster", "undrain", "1", at)
	r.await("", healthy)
	l.finish()

	r.cli("topic", "create", "lone", "-p", "3", "--replication-factor", "1", at)
	for node, want := range map[string]string{"3": "still leads 1 of", "9": "no node 9", "x": "not a node ID"} {
		_, err := r.run("cluster", "drain", node, at)
		r.rejected(err, want)
	}
}

func TestPeerCertificatesAndSecondListener(t *testing.T) {
	t.Parallel()
	r, trusted, foreign := newRig(t, stableLease), certs.New(t), certs.New(t)
	var second []string
	for i, ca := range []*certs.Authority{trusted, trusted, foreign} {
		cert, key := ca.Issue(kafka.NodeName(tiers.NodeID(i + 1)))
		second = append(second, r.freeAddr())
		r.must(r.tryStart(int32(i+1), "STRANDLINE_CLUSTER_TLS_CERT_FILE="+cert, "STRANDLINE_CLUSTER_TLS_KEY_FILE="+key,
			"STRANDLINE_CLUSTER_TLS_CA_FILE="+trusted.File, "STRANDLINE_KAFKA_LISTENERS_SECOND_LISTEN="+second[i]))
	}
	r.create("t", [][]int32{{1, 2}}, "min.insync.replicas=2")
	r.produce("t", values("v", 0, 10))
	r.must(r.admin(2).Roll(r.ctx(), "t", 0))
	r.rejected(r.admin(3).Roll(r.ctx(), "t", 0), "node 1 did not respond")
	r.awaitLog(1, "authentication of another cluster node failed")

	var advertised []string
	for _, b := range result(kadm.NewClient(r.client(kgo.SeedBrokers(second[2]))).ListBrokers(r.ctx()))(r) {
		advertised = append(advertised, fmt.Sprint(b.Host, ":", b.Port))
	}
	r.equal("addresses", advertised, second)
}
