package cluster

import (
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"go.uber.org/goleak"

	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// numbered returns n distinct values.
func numbered(name string, n int) (out []string) {
	for i := range n {
		out = append(out, fmt.Sprint(name, " ", i))
	}
	return out
}

// produce writes records to topic r with acks=all, one after the other.
func (c *Cluster) produce(values ...string) {
	c.t.Helper()
	client := c.Client(kgo.DefaultProduceTopic("r"))
	for _, v := range values {
		c.must(client.ProduceSync(c.t.Context(), kgo.StringRecord(v)).FirstErr())
	}
}

// read consumes n records of topic r from the start, by offset.
func (c *Cluster) read(n int) map[int64]string {
	c.t.Helper()
	client := c.Client(kgo.ConsumeTopics("r"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	out := map[int64]string{}
	for len(out) < n {
		fs := client.PollFetches(c.t.Context())
		c.must(fs.Err())
		fs.EachRecord(func(r *kgo.Record) { out[r.Offset] = string(r.Value) })
	}
	return out
}

// A log written by Lay survives each of the faults that the package offers.
func TestFaults(t *testing.T) {
	c := Start(t, Options{Nodes: 2})
	c.CreateTopic("r", 1, nil)
	c.Stop(1)
	c.Stop(2)
	c.Lay(2, "r", 0, tiers.Lineage{{Epoch: 0, Start: 0}}, 1)
	c.Wipe(1)
	c.ElectUnclean("r", 0, 2)
	c.Start(2)
	c.Start(1)
	c.AwaitInSync("r", 0, 1, 2)
	c.Pause(1)
	c.produce("a")
	c.AwaitInSync("r", 0, 2)
	c.Resume(1)
	c.Elect("r", 0, 1)
	c.PowerLoss(2)
	if got, want := c.read(2), map[int64]string{0: Value(0, 0), 1: "a"}; !maps.Equal(got, want) {
		t.Errorf("the log is %v, want %v", got, want)
	}
	if got := c.Picture(); !strings.Contains(got, "node 2: does not run") {
		t.Errorf("the picture is\n%s", got)
	}
}

// TestOnRealFiles: disks are directories, and the control database is a SQLite file that all nodes
// share.
func TestOnRealFiles(t *testing.T) {
	dir := t.TempDir()
	store, err := sqlite.Open(fsys.OS{}, filepath.Join(dir, "control.db"), sqlite.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	t.Run("cluster", func(t *testing.T) {
		c := Start(t, Options{Dir: dir, Store: store})
		c.CreateTopic("r", 1, nil)
		c.produce("a")
		for _, n := range []tiers.NodeID{1, 2, 3} {
			c.Stop(n)
			c.Elect("r", 0, 1+n%3)
			c.produce(fmt.Sprint("without node ", n))
			c.Start(n)
			c.AwaitInSync("r", 0, 1, 2, 3)
		}
		if got := c.read(4); got[0] != "a" || got[3] != "without node 3" {
			t.Errorf("the log is %v", got)
		}
	})
}
