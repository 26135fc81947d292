package cluster

import (
	"fmt"
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/kafka"
	"github.com/strandline-io/strandline/gateway/replica"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/plan"
)

// laid describes a replica's log for a test case.
type laid struct {
	lineage tiers.Lineage
	end     tiers.Offset
}

// round is a replica's fetch and the leader's response. After a diverging response, the replica
// truncates its log to cut.
type round struct {
	next     tiers.Offset
	epoch    tiers.LeaderEpoch
	response string
	cut      tiers.Offset
}

// vector is a leader and a replica, node 1 and node 2.
type vector struct {
	leader, replica laid
	rounds          []round
	ends            string // what both have then
}

// Divergence, over the wire: the test checks the leader's response and the replica's truncation
// in each round. Then a real replica must end with the leader's log, record by record.
func TestTVT1toT9OverTheWire(t *testing.T) {
	b := laid{tiers.Lineage{{Epoch: 1, Start: 0}, {Epoch: 3, Start: 10}}, 12}
	none := tiers.NoEpoch
	for name, v := range map[string]vector{
		"TVT1": {
			b,
			laid{tiers.Lineage{{Epoch: 1, Start: 0}, {Epoch: 2, Start: 8}}, 10},
			[]round{{10, 2, "diverging {1 10}", 8}, {8, 1, "records [8,12)", 0}},
			"{1:0, 3:10} [0,12)",
		},
		"TVT2 claims an epoch that it does not have": {
			b,
			laid{tiers.Lineage{{Epoch: 1, Start: 0}, {Epoch: 2, Start: 8}}, 10},
			[]round{{10, 3, "records [10,12)", 0}},
			"{1:0, 3:10} [0,12)",
		},
		"TVT3": {
			b,
			laid{tiers.Lineage{{Epoch: 1, Start: 0}}, 10},
			[]round{{10, 1, "records [10,12)", 0}},
			"{1:0, 3:10} [0,12)",
		},
		"TVT4": {
			laid{tiers.Lineage{{Epoch: 1, Start: 0}, {Epoch: 3, Start: 4}, {Epoch: 6, Start: 10}}, 12},
			laid{tiers.Lineage{{Epoch: 1, Start: 0}, {Epoch: 2, Start: 4}, {Epoch: 4, Start: 6}, {Epoch: 5, Start: 8}}, 9},
			[]round{{9, 5, "diverging {3 10}", 6}, {6, 2, "diverging {1 4}", 4}, {4, 1, "records [4,12)", 0}},
			"{1:0, 3:4, 6:10} [0,12)",
		},
		"TVT5": {
			laid{tiers.Lineage{{Epoch: 1, Start: 0}, {Epoch: 4, Start: 5}}, 9},
			laid{tiers.Lineage{{Epoch: 1, Start: 0}, {Epoch: 2, Start: 3}, {Epoch: 3, Start: 6}}, 8},
			[]round{{8, 3, "diverging {1 5}", 3}, {3, 1, "records [3,9)", 0}},
			"{1:0, 4:5} [0,9)",
		},
		"TVT6": {
			laid{tiers.Lineage{{Epoch: 5, Start: 20}}, 22},
			laid{tiers.Lineage{{Epoch: 1, Start: 0}}, 8},
			[]round{{8, 1, "offset out of range, the log is [20,22)", 0}},
			"{5:20} [20,22)",
		},
		"TVT7": {
			laid{tiers.Lineage{{Epoch: 1, Start: 0}, {Epoch: 2, Start: 5}}, 6},
			laid{},
			[]round{{6, 7, "offset out of range, the log is [0,6)", 0}},
			"{1:0, 2:5} [0,6)",
		},
		"TVT8": {
			laid{tiers.Lineage{{Epoch: 2, Start: 0}, {Epoch: 4, Start: 6}}, 8},
			laid{tiers.Lineage{{Epoch: 3, Start: 0}}, 4},
			[]round{{4, 3, "diverging {2 6}", 0}, {0, none, "records [0,8)", 0}},
			"{2:0, 4:6} [0,8)",
		},
		"TVT9": {
			b,
			laid{},
			[]round{{0, none, "records [0,12)", 0}, {13, none, "offset out of range, the log is [0,12)", 0}},
			"{1:0, 3:10} [0,12)",
		},
	} {
		t.Run(name, func(t *testing.T) { v.run(t) })
	}
}

func (v vector) run(t *testing.T) {
	t.Helper()
	c := Start(t, Options{Nodes: 2})
	c.CreateTopic("r", 1, nil)
	c.Stop(1)
	c.Stop(2)
	c.Lay(1, "r", 0, v.leader.lineage, v.leader.end)
	c.Lay(2, "r", 0, v.replica.lineage, v.replica.end)
	for range v.leader.lineage.Last() {
		c.ElectUnclean("r", 0, 1)
	}
	c.Start(1) // which begins the epoch after its last record's
	at, cut := v.replica.end, v.replica.lineage
	for i, r := range v.rounds {
		a := c.replicaFetch(2, r.next, r.epoch)
		if got := formatResponse(t, a); got != r.response {
			t.Fatalf("round %d: %s, want %s", i, got, r.response)
		}
		if a.Diverging == nil {
			continue
		}
		to, err := plan.Cut(cut.TruncateEnd(at), at, plan.Divergence(*a.Diverging))
		if err != nil || to != r.cut {
			t.Fatalf("round %d: cut to %d, %v, want %d", i, to, err, r.cut)
		}
		at, cut = to, cut.TruncateEnd(to)
	}
	c.Start(2)
	c.await("the replica to have the leader's log", func() bool { return c.log(2) == v.ends })
	if got := c.log(1); got != v.ends {
		t.Fatalf("the leader has %s, want %s", got, v.ends)
	}
	c.Elect("r", 0, 2) // a leader exposes its log
	want := map[int64]string{}
	for o := v.leader.lineage[0].Start; o < v.leader.end; o++ {
		want[int64(o)] = Value(o, v.leader.lineage.EpochFor(o))
	}
	if got := c.read(len(want)); !maps.Equal(got, want) {
		t.Errorf("it has %v, want %v", got, want)
	}
}

// follower is a connection to the leader of r-0, as a node that does not run
// would have it.
func (c *Cluster) follower(from tiers.NodeID) (replica.Leader, *partition.Owner) {
	c.t.Helper()
	leader, o := c.Leader("r", 0)
	d := kafka.Dialer{Trust: c.trust(from), Epoch: c.machines[from].last.Epoch}
	l, err := d.Connect(c.t.Context(), control.NodeInfo{ID: leader.ID, Peer: leader.peer})
	c.must(err)
	return l, o
}

// at is a fetch from an offset, behind a record of an epoch.
func at(o *partition.Owner, next tiers.Offset, epoch tiers.LeaderEpoch) []replica.Fetch {
	return []replica.Fetch{{
		Partition: o.Identity().ID, At: partition.Position{Epoch: o.Identity().Epoch, Next: next, FetchedEpoch: epoch, HighWatermark: next}, MaxBytes: 1 << 20,
	}}
}

// replicaFetch sends a replica's fetch to the leader of r-0 and returns the response.
func (c *Cluster) replicaFetch(from tiers.NodeID, next tiers.Offset, epoch tiers.LeaderEpoch) replica.Answer {
	c.t.Helper()
	l, o := c.follower(from)
	defer l.Close()
	out, err := l.Fetch(c.t.Context(), at(o, next, epoch), 0)
	c.must(err)
	return out[0]
}

// formatResponse formats a response as text.
func formatResponse(t *testing.T, a replica.Answer) string {
	t.Helper()
	switch {
	case a.Beyond != nil:
		return fmt.Sprintf("%s, the log is [%d,%d)", tiers.KindOf(a.Err), a.Beyond.LogStart, a.Beyond.LogEnd)
	case a.Err != nil:
		return a.Err.Error()
	case a.Diverging != nil:
		return fmt.Sprintf("diverging %v", *a.Diverging)
	case len(a.Records) == 0:
		return "nothing"
	}
	first, err := batch.Parse(a.Records)
	if err != nil {
		t.Fatal(err)
	}
	next := first.BaseOffset
	for b := range batch.Split(a.Records) {
		next = b.Header.Next()
	}
	return fmt.Sprintf("records [%d,%d)", first.BaseOffset, next)
}

// log describes a node's replica of r-0, or returns "" if the node does not serve it.
func (c *Cluster) log(id tiers.NodeID) string {
	o, err := c.Node(id).Owner("r", 0)
	if err != nil || o.View().Err != nil {
		return ""
	}
	v := o.View()
	return fmt.Sprintf("%s [%d,%d)", v.Lineage.TruncateEnd(v.LogEnd), v.LogStart, v.LogEnd)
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
