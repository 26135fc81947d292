package classic

import (
	"bytes"
	"maps"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// restart puts what is durable into a new group, as a node does that starts.
func (r *rig) restart() {
	r.t.Helper()
	g, err := Restore(r.now, "g", r.g.limits, r.g.Record())
	if err != nil {
		r.t.Fatal(err)
	}
	r.g = g
}

// TestRestartWithoutRebalance: members keep their generation and assignment, and members of earlier
// generations are still rejected.
func TestRestartWithoutRebalance(t *testing.T) {
	r := stable(t, "a", "b", "@s")
	for range 3 {
		r.restart()
		for _, id := range []string{"a", "b", "@s-1"} {
			wantKind(t, "heartbeat", r.g.Heartbeat(r.now, Identity{Member: id}, 1), 0)
			wantKind(t, "commit", r.g.Commit(r.now, Identity{Member: id}, 1), 0)
		}
	}
	if got := r.is(r.sync("b", nil), 0).Sync; string(got.Assignment) != "for b" {
		t.Errorf("b is to do %+v", got)
	}
	wantKind(t, "the generation before", r.g.Heartbeat(r.now, Identity{Member: "a"}, 0), tiers.IllegalGeneration)
	r.pass(10 * time.Second)
	r.state(Empty, 2)
	r.restart()
	r.state(Empty, 2)
	r.join(joining("a"))
	r.pass(time.Second)
	r.state(Completing, 3, "a")
}

// TestRestartBeforeTheAssignment: the announced generation stays valid, and the leader's assignment
// is accepted.
func TestRestartBeforeTheAssignment(t *testing.T) {
	r := stable(t, "a", "b", "@s")
	r.g.byID["@s-1"].session = time.Hour
	wantKind(t, "heartbeat", r.beat("@s-1"), 0)
	r.again("a")
	r.again("b")
	r.pass(30 * time.Second)
	r.state(Completing, 2, "a", "b", "@s-1")
	r.restart()
	b := r.sync("b", nil)
	r.is(r.sync("a", map[string][]byte{"b": []byte("t/1")}), 0)
	if got := r.is(b, 0).Sync; string(got.Assignment) != "t/1" {
		t.Errorf("b is to do %+v", got)
	}
	r.again("a")
	r.again("b")
	r.pass(30 * time.Second)
	r.restart() // no SyncGroup request is pending any more
	r.pass(30 * time.Second)
	r.state(Preparing, 3, "@s-1")
}

// sampleGroup is the group whose record is in testdata.
func sampleGroup(tb testing.TB) *Group {
	tb.Helper()
	r := stable(tb, "a", "@s")
	r.g.byID["a"].protocols = append(r.g.byID["a"].protocols, Protocol{Name: "robin"})
	r.g.reads = map[tiers.TopicPartition]History{
		{Topic: "t", Partition: 0}: {tiers.TopicID{7}, 1}, {Topic: "t", Partition: 300}: {tiers.TopicID{7}, 2},
		{Topic: "t", Partition: 1}: {tiers.TopicID{6}, 1}, {Topic: "u"}: {},
	}
	return r.g
}

func TestGoldenRecord(t *testing.T) {
	const file = "testdata/members-v2"
	g := sampleGroup(t)
	raw := g.Record().Members
	if os.Getenv("STRANDLINE_UPDATE_GOLDEN") != "" {
		if err := os.WriteFile(file, raw, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	golden, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(golden, raw) {
		t.Errorf("written: %q, want %q", raw, golden)
	}
	rec := g.Record()
	rec.Members = golden
	got, err := Restore(time.Unix(5, 0), "g", g.limits, rec)
	if err != nil || !reflect.DeepEqual(got.Describe(), g.Describe()) || !maps.Equal(got.reads, g.reads) {
		t.Errorf("read: %+v, %v, %v; want %+v, %v", got.Describe(), got.reads, err, g.Describe(), g.reads)
	}
}

// TestCorruptRecord: a group whose record cannot be read is empty, in the generation
// that it had. Its members join again.
func TestCorruptRecord(t *testing.T) {
	whole := sampleGroup(t).Record()
	for n := 1; n <= len(whole.Members); n++ {
		r := whole
		if r.Members = whole.Members[:n]; n == len(whole.Members) {
			r.Members = append(bytes.Clone(r.Members), 0)
		}
		g, err := Restore(time.Unix(5, 0), "g", Limits{}, r)
		if err == nil || g.State() != Empty || g.Describe().Generation != 1 || !g.AtRest() {
			t.Fatalf("%d of %d bytes: %s, %v", n, len(whole.Members), g.State(), err)
		}
	}
}

func FuzzRecord(f *testing.F) {
	f.Add(sampleGroup(f).Record().Members)
	r := stable(f, "a", "@s")
	r.again("a")
	r.again("@s-1")
	f.Add(r.g.Record().Members)
	f.Fuzz(func(t *testing.T, members []byte) {
		g, err := Restore(time.Unix(5, 0), "g", Limits{}, Record{Generation: 3, ProtocolType: ConsumerProtocol, Members: members})
		if serr := g.checkInvariants(); serr != nil {
			t.Fatalf("%v (%v)", serr, err)
		}
		if err != nil || len(members) == 0 {
			return
		}
		again, err := Restore(time.Unix(5, 0), "g", Limits{}, g.Record())
		if err != nil || !reflect.DeepEqual(again.Describe(), g.Describe()) || !maps.Equal(again.reads, g.reads) {
			t.Fatalf("%+v, %v; want %+v", again.Describe(), err, g.Describe())
		}
		g.Tick(time.Unix(5, 0).Add(1e18))
	})
}
