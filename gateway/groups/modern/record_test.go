package modern

import (
	"bytes"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// TestRestartMovesNothing: members go on in their epoch with what they have,
// also in the middle of a change.
func TestRestartMovesNothing(t *testing.T) {
	r := newRig(t, topic("t", 4), topic("u", 1))
	r.beat("a", "t")
	r.beat("@s/1", "t")
	r.converge("t")
	r.is("@s/1=t2,t3 a=t0,t1")
	for range 3 {
		r.restart()
		r.topics = append([]Topic{}, r.topics...)
		for _, name := range []string{"a", "@s/1"} {
			if b := r.beat(name, "t"); b.Epoch != 2 {
				t.Errorf("%s is in epoch %d", name, b.Epoch)
			}
		}
		r.is("@s/1=t2,t3 a=t0,t1")
	}
	r.beat("b", "t")
	before := r.has["@s/1"]
	r.beat("@s/1", "t")
	r.restart()
	r.has["@s/1"] = before
	r.beat("b", "t")
	r.is("@s/1=t2,t3 a=t0,t1 b=") // it has not let go
	r.converge("t")
	r.is("@s/1=t2 a=t0,t1 b=t3")

	r.g.remove(r.g.members["a"])
	delete(r.has, "a")
	r.save()
	r.restart() // before its partitions were reassigned
	r.converge("t")
	r.is("@s/1=t0,t2 b=t1,t3")

	r.restart()
	r.topics = nil // they were deleted while the node was offline
	r.converge("t")
	r.is("@s/1= b=")
}

// TestRevocationIsDurable: a member acknowledges a revocation only once.
func TestRevocationIsDurable(t *testing.T) {
	r := newRig(t, topic("t", 2))
	r.beat("a", "t")
	r.beat("b", "t")
	r.beat("a", "t")
	r.beat("a", "t")
	r.restart()
	for range 2 {
		b, err := r.g.Heartbeat(r.now, r.topics, Heartbeat{Member: "a", Epoch: r.epochs["a"], Rebalance: -1})
		if err != nil {
			t.Fatal(err)
		}
		r.epochs["a"] = b.Epoch
	}
	r.beat("b", "t")
	r.is("a=t0 b=t1")
}

// sampleGroup is the group whose record is in testdata.
func sampleGroup(tb testing.TB) *Group {
	tb.Helper()
	r := newRig(tb, topic("t", 3), topic("u", 1))
	regex, rack := "u.*", "r1"
	h := heartbeatOf("@s/1", Join, "t", "x")
	h.Regex, h.Rack, h.Assignor = &regex, &rack, &regex
	*h.Assignor = uniform
	h.Regex = new(string)
	*h.Regex = "u.*"
	b, err := r.g.Heartbeat(r.now, r.topics, h)
	if err != nil {
		tb.Fatal(err)
	}
	r.has["@s/1"], r.epochs["@s/1"] = b.Assigned, b.Epoch
	r.beat("a", "t")
	r.beat("@s/1", "t", "x")
	return r.g
}

func TestGoldenRecord(t *testing.T) {
	const file = "testdata/members-v3"
	g := sampleGroup(t)
	raw := g.Record()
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
	got, err := Restore(time.Unix(5, 0), "g", g.limits, g.Epoch(), golden)
	if err != nil || !reflect.DeepEqual(got.Describe(), g.Describe()) || !reflect.DeepEqual(got.members["@s/1"].held, g.members["@s/1"].held) {
		t.Errorf("read: %+v, %v; want %+v", got.Describe(), err, g.Describe())
	}
}

// TestRejectedPatternInRecord: a stored pattern that is no longer accepted costs its member only the
// topics that it matched, and the member gets an error.
func TestRejectedPatternInRecord(t *testing.T) {
	r := newRig(t, topic("t", 2))
	r.beat("a", "t")
	r.beat("b", "t")
	r.converge("t")
	regex := strings.Repeat("x{1000}", 100)
	r.g.members["a"].pattern = &pattern{text: regex}
	r.durable = r.g.Record()
	r.restart()
	r.checkInvariants()
	h := heartbeatOf("a", r.epochs["a"], "t")
	h.Regex = &regex
	_, err := r.g.Heartbeat(r.now, r.topics, h)
	wantKind(t, "the pattern again", err, tiers.InvalidRegex)
	r.converge("t")
	r.is("a=t0 b=t1")
}

// TestCorruptRecord: a group whose record cannot be read is empty, and continues after its previous
// epoch. Its members rejoin.
func TestCorruptRecord(t *testing.T) {
	whole := sampleGroup(t).Record()
	for n := range len(whole) + 1 {
		raw := whole[:n]
		if n == len(whole) {
			raw = append(bytes.Clone(raw), 0)
		}
		g, err := Restore(time.Unix(5, 0), "g", Limits{}, 7, raw)
		if err == nil || g.State() != Empty || g.Epoch() != 7 || !g.Wake().IsZero() {
			t.Fatalf("%d of %d bytes: %s, %v", n, len(whole), g.State(), err)
		}
	}
}

func FuzzRecord(f *testing.F) {
	f.Add(sampleGroup(f).Record())
	f.Fuzz(func(t *testing.T, raw []byte) {
		g, err := Restore(time.Unix(5, 0), "g", Limits{Session: session}, 3, raw)
		if err != nil {
			return
		}
		again, err := Restore(time.Unix(5, 0), "g", Limits{Session: session}, 3, g.Record())
		if err != nil || !reflect.DeepEqual(again.Describe(), g.Describe()) {
			t.Fatalf("%+v, %v; want %+v", again.Describe(), err, g.Describe())
		}
		for range 3 { // any decoded group must remain usable
			_, _ = g.Heartbeat(time.Unix(6, 0), []Topic{topic("t", 3)}, heartbeatOf("n", Join, "t"))
			_, _ = g.Commit(Identity{Member: "n"}, 4, tiers.PartitionID{})
			g.Tick(time.Unix(5, 0).Add(1e18))
		}
	})
}
