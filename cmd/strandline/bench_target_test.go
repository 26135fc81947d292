package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/loopback"
)

func TestBenchUsesTheNamedNode(t *testing.T) {
	s := newShell(t)
	node, err := client.New(s.admin, nil).Cluster(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	// The choice is checked without a connection first, so that a fault cannot write to the default port.
	for _, c := range []struct {
		variable, flags string
		want            []string // none: an error
	}{
		{"", "", []string{defaultBrokers}},
		{s.admin, "", node.Kafka},
		{loopback.Closed(t), "--admin " + s.admin, node.Kafka},
		{s.admin, "--brokers other:1", []string{"other:1"}},
		{loopback.Closed(t), "", nil},
	} {
		t.Setenv(adminVariable, c.variable)
		var f benchFlags
		cmd := &cobra.Command{}
		cmd.SetContext(t.Context())
		f.add(cmd)
		if err := cmd.ParseFlags(strings.Fields(c.flags)); err != nil {
			t.Fatal(err)
		}
		if got, err := f.target(cmd); !slices.Equal(got.Brokers, c.want) || (err != nil) != (c.want == nil) {
			t.Fatalf("%+v: got %v, %v", c, got.Brokers, err)
		}
	}
	s.expect(0, "bench produce --create --records 3", "--expect 3 --admin "+s.admin)
	s.expect(0, "bench consume --verify --expect 3", "verified 3 records")
	s.expect(0, "bench produce --records 3 --brokers "+node.Kafka[0], "--expect 3 --brokers "+node.Kafka[0])
}

func TestBenchSkipsAListenerThatItCannotUse(t *testing.T) {
	n := startNode(t, func(c *gateway.Config, _ *gateway.Deps) {
		c.Kafka.SASL = "SCRAM-SHA-512"
		c.Kafka.Listeners = map[string]*gateway.ListenerConfig{"plain": {Listen: "127.0.0.1:0"}}
	})
	s := &shell{t: t, admin: n.AdminAddr()}
	s.expect(0, "bench produce --create --records 3", "--expect 3")
}

func TestAdvertisedAddressOfAnotherClusterIsRefused(t *testing.T) {
	other, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	n := startNode(t, func(c *gateway.Config, _ *gateway.Deps) { c.Kafka.Advertised = other.ListenAddrs()[0] })
	s := &shell{t: t, admin: n.AdminAddr()}
	found, err := client.New(s.admin, nil).Cluster(t.Context())
	if err != nil || !slices.Equal(found.Kafka, other.ListenAddrs()) {
		t.Fatal(found.Kafka, err)
	}
	s.must("topic", "create", "orders")
	s.expect(1, "topic consume orders --group g", "leads to cluster kfake")
	s.expect(1, "bench produce --topic orders --records 1 --yes", "leads to cluster kfake", "pass --brokers")
}
