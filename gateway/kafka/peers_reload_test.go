package kafka

import (
	"errors"
	"os"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/strandline-io/strandline/gateway/replica"
	"github.com/strandline-io/strandline/testenv/certs"
	"github.com/strandline-io/strandline/tiers"
)

func TestNodesUseRenewedCertificatesInBothDirections(t *testing.T) {
	install := func(dir string, ca *certs.Authority, node tiers.NodeID) {
		cert, key := ca.Issue(NodeName(node))
		authority, err := os.ReadFile(ca.File)
		err = errors.Join(err, os.Rename(cert, dir+"/cert"), os.Rename(key, dir+"/key"))
		if err := errors.Join(err, os.WriteFile(dir+"/ca", authority, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	old, renewed := certs.New(t), certs.New(t)
	start := func(node tiers.NodeID) (*peerRig, string) {
		dir, trust := t.TempDir(), &Trust{Cluster: testCluster, Node: node}
		install(dir, old, node)
		if err := trust.LoadFiles(dir+"/cert", dir+"/key", dir+"/ca"); err != nil {
			t.Fatal(err)
		}
		return newPeerRig(t, trust), dir
	}
	callee, calleeDir := start(1)
	caller, callerDir := start(2)
	fetch := func() error {
		l, err := callee.connect(caller.peers.Trust, nil)
		if err == nil {
			_, err = l.Fetch(t.Context(), make([]replica.Fetch, 1), 0)
			l.Close()
		}
		return err
	}
	server := &Server{listeners: []*listener{callee.peers, caller.peers}, metrics: callee.srv.metrics, log: callee.srv.log}

	install(calleeDir, renewed, 3)
	if server.Reload() == nil || fetch() != nil {
		t.Fatal("another node's certificate was loaded")
	}
	install(calleeDir, renewed, 1)
	if server.Reload() != nil || fetch() == nil {
		t.Fatal("the callee still uses the old files")
	}
	install(callerDir, renewed, 2)
	if err := errors.Join(server.Reload(), fetch()); err != nil {
		t.Fatal(err)
	}
	got := testutil.ToFloat64(server.metrics.certs.Expiry.WithLabelValues("peers"))
	if want := caller.peers.keys.Expires().Unix(); int64(got) != want {
		t.Errorf("the metric has the expiry %v, want %v", got, want)
	}
}
