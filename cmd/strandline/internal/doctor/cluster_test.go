package doctor

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/loopback"
	"github.com/strandline-io/strandline/testenv/pgsrv"
)

func TestCluster(t *testing.T) {
	pg, l := pgsrv.Start(t), loaded(t)
	l.Control = pg.URL("one")
	for range 2 { // the first run must not initialize the database
		if r := Run(t.Context(), isolated(l)); r.Count(Failed) > 0 || !strings.Contains(check(t, r, "control").Found, "is empty") {
			t.Errorf("%+v", r)
		}
	}
	n := start(t, l)
	stopOnce := sync.OnceFunc(func() { stop(t, n) })
	defer stopOnce()
	if _, err := client.New(n.AdminAddr(), nil).CreateTopic(t.Context(), client.NewTopic{Name: "t"}); err != nil {
		t.Fatal(err)
	}
	second := *l
	second.NodeID, second.DataDir = 2, t.TempDir()
	for _, node := range []*gateway.Loaded{l, &second} {
		if r := Run(t.Context(), isolated(node)); r.Count(Failed) > 0 || !strings.Contains(check(t, r, "control").Found, "1 of 1 node online") {
			t.Errorf("%+v", r)
		}
	}
	for _, c := range []struct {
		check, want string
		edit        func(*gateway.Loaded)
	}{
		{"cluster.node", "belongs to node 1", func(l *gateway.Loaded) { l.NodeID = 2 }},
		{"cluster.node", "already running", func(l *gateway.Loaded) { l.DataDir = second.DataDir }},
		{"cluster.node", "cluster.tls", func(l *gateway.Loaded) { l.Cluster.CertFile = l.DataDir + "/none" }},
		{"cluster.node", "correct the control URL", func(l *gateway.Loaded) { l.Control = pg.URL("two") }},
		{"bucket.claim", "not in this control database", func(l *gateway.Loaded) { l.Control = pg.URL("two") }},
		{"bucket.claim", "has no claim", func(l *gateway.Loaded) { l.Bucket = "dir:" + t.TempDir() }},
		{"bucket", "mount the bucket", func(l *gateway.Loaded) { l.Bucket += "-none" }},
		{"data_dir", "set the control setting", func(l *gateway.Loaded) { l.Control = "" }},
		{"control", "unavailable", func(l *gateway.Loaded) { l.Control = pgsrv.URLAt(loopback.Closed(t), "one") }},
	} {
		changed := *l
		c.edit(&changed)
		want(t, Run(t.Context(), isolated(&changed)), c.check, Failed, c.want)
	}

	if _, err := client.New(n.AdminAddr(), nil).ProduceTo(t.Context(), "t", 0, client.Record{}); err != nil {
		t.Fatal(err) // it creates a partition directory
	}
	if err := n.Broker().Snapshot(t.Context()); err != nil {
		t.Fatal(err)
	}
	stopOnce() // a running node rewrites the file
	// The directory has run on a rebuild from before the bucket's first snapshot.
	path := filepath.Join(l.DataDir, "claim-history")
	history, err := os.ReadFile(path)
	holder, _, _ := strings.Cut(string(history), "\n")
	if err = cmp.Or(err, os.WriteFile(path, []byte(holder+" rebuilt:0 2:aaaaaaaa:0:0\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	want(t, Run(t.Context(), isolated(l)), "bucket.claim", Failed, "has run on an older backup")
}
