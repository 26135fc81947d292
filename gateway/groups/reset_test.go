package groups

import (
	"context"
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/groups/classic"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/partition"
)

// written is a topic of two partitions, the first with the offsets [0,5), one every
// second from 1000 s on.
func (r *rig) written(name string) {
	r.t.Helper()
	r.create(name)
	o, err := r.broker.Owner(name, 0)
	for ; tiers.KindOf(err) == tiers.NotLeader; o, err = r.broker.Owner(name, 0) { // it opens
		r.broker.Settle(r.t.Context())
	}
	if err != nil {
		r.t.Fatal(err)
	}
	for i := range 5 {
		b, err := batch.Builder{ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1}.Build([]batch.Record{{Timestamp: 1_000_000 + 1000*int64(i), Value: []byte("v")}})
		if err != nil {
			r.t.Fatal(err)
		}
		if _, err := o.Append(r.t.Context(), partition.AppendRequest{Batch: b}); err != nil {
			r.t.Fatal(err)
		}
	}
}

func TestReset(t *testing.T) {
	r := newRig(t)
	r.written("orders")
	r.commit(Commit{"orders", 0, 3, tiers.NoEpoch, ""})
	offset := func(o tiers.Offset) *tiers.Offset { return &o }
	shift := func(n int64) *int64 { return &n }
	both := []tiers.TopicPartition{{Topic: "orders", Partition: 1}, {Topic: "orders"}, {Topic: "orders"}}
	for _, c := range []struct {
		what string
		r    Reset
		want string
	}{
		{"earliest", Reset{Time: partition.Earliest}, "orders-0 3 0"},
		{"latest", Reset{Time: partition.Latest}, "orders-0 3 5"},
		{"an offset", Reset{Offset: offset(2)}, "orders-0 3 2"},
		{"beyond the end", Reset{Offset: offset(99)}, "orders-0 3 5"},
		{"two back", Reset{Shift: shift(-2)}, "orders-0 3 1"},
		{"before the start", Reset{Shift: shift(-9)}, "orders-0 3 0"},
		{"as far back as there is", Reset{Shift: shift(math.MinInt64)}, "orders-0 3 0"},
		{"as far on as there is", Reset{Shift: shift(math.MaxInt64)}, "orders-0 3 5"},
		{"a time", Reset{Time: 1_001_500}, "orders-0 3 2"},
		{"a time to come", Reset{Time: 9_001_500}, "orders-0 3 5"},
		{"named partitions", Reset{Partitions: both, Time: partition.Latest}, "orders-0 3 5, orders-1 -1 0"},
	} {
		moved, err := r.PlanReset(t.Context(), "g", c.r)
		var got []string
		for _, m := range moved {
			got = append(got, fmt.Sprint(m.String(), " ", m.Was, " ", m.Is))
		}
		if err != nil || strings.Join(got, ", ") != c.want {
			t.Errorf("%s: %v, %v; want %s", c.what, got, err, c.want)
		}
	}
	for what, c := range map[string]struct {
		group string
		r     Reset
		kind  tiers.Kind
	}{
		"a group that is not there":          {"unknown", Reset{}, tiers.GroupNotFound},
		"a partition that is not there":      {"g", Reset{Partitions: []tiers.TopicPartition{{Topic: "x"}}}, tiers.UnknownTopicOrPartition},
		"a shift without a committed offset": {"g", Reset{Partitions: both, Shift: shift(1)}, tiers.InvalidRequest},
	} {
		_, err := r.PlanReset(t.Context(), c.group, c.r)
		wantKind(t, what, err, c.kind)
	}
	at := tiers.TopicPartition{Topic: "orders"}
	if got := r.fetch("g")[at].Offset; got != 3 {
		t.Errorf("a plan moved the group to %d", got)
	}
	if _, err := r.Reset(t.Context(), "g", Reset{Shift: shift(1)}); err != nil || r.fetch("g")[at].Offset != 4 {
		t.Errorf("at %d, %v", r.fetch("g")[at].Offset, err)
	}
	ps, err := r.Progress(t.Context(), "g")
	if err != nil || len(ps) != 1 || ps[0].Lag() != 1 || ps[0].End != 5 || ps[0].LogStart != 0 || ps[0].At.IsZero() {
		t.Errorf("%+v, %v", ps, err)
	}
}

// TestLiveGroupIsNotReset: its members would go on where they are.
func TestLiveGroupIsNotReset(t *testing.T) {
	r := newRig(t)
	r.written("orders")
	r.commit(Commit{"orders", 0, 3, tiers.NoEpoch, ""})
	m := member{group: "g"}
	got, err := r.Join(t.Context(), "g", m.request())
	if err != nil {
		t.Fatal(err)
	}
	_, err = r.Reset(t.Context(), "g", Reset{Time: partition.Earliest})
	wantKind(t, "reset", err, tiers.GroupNotEmpty)
	if got := r.fetch("g")[tiers.TopicPartition{Topic: "orders"}].Offset; got != 3 {
		t.Errorf("the group is at %d", got)
	}
	if _, err := r.Leave(t.Context(), "g", []classic.Identity{{Member: got.Member}}); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Reset(t.Context(), "g", Reset{Time: partition.Earliest}); err != nil {
		t.Error(err)
	}
}

// interrupted is a node that runs a hook right after an offset lookup.
type interrupted struct {
	Node
	happen func()
}

func (n interrupted) Log(topic string, index int32) (Log, error) {
	l, err := n.Node.Log(topic, index)
	return interruptedLog{l, n.happen}, err
}

type interruptedLog struct {
	Log
	happen func()
}

func (l interruptedLog) ListOffset(ctx context.Context, ts int64, iso partition.Isolation, current tiers.LeaderEpoch) (partition.OffsetAt, error) {
	defer l.happen()
	return l.Log.ListOffset(ctx, ts, iso, current)
}

// TestResetOfAPurgedPartition: the partition is purged, or its topic made again, after
// the offset was found: that is not stored for what came after.
func TestResetOfAPurgedPartition(t *testing.T) {
	for _, again := range []bool{false, true} {
		r := newRig(t)
		r.written("orders")
		r.commit(Commit{"orders", 0, 3, tiers.NoEpoch, ""})
		o := r.o
		o.Node = interrupted{o.Node, func() {
			if !again {
				if err := r.broker.Purge(t.Context(), "orders", broker.History{Partition: 0, Gen: 1}); err != nil {
					t.Fatal(err)
				}
				return
			}
			topic, _ := r.broker.Catalog().Topic("orders")
			if err := r.broker.DeleteTopic(t.Context(), topic.ID); err != nil {
				t.Fatal(err)
			}
			r.create("orders")
		}}
		c, err := Open(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		_, err = c.Reset(t.Context(), "g", Reset{Time: partition.Latest})
		if want := map[bool]tiers.Kind{false: tiers.StaleFence, true: tiers.UnknownTopicOrPartition}[again]; tiers.KindOf(err) != want {
			t.Errorf("made again %v: %v", again, err)
		}
		if got := r.fetch("g"); len(got) != 0 {
			t.Errorf("made again %v: stored %+v", again, got)
		}
		if err := c.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

// TestRejectedResetMovesNothing: one of two partitions is purged concurrently. A retried relative
// reset would otherwise shift the other partition twice.
func TestRejectedResetMovesNothing(t *testing.T) {
	r := newRig(t)
	r.written("orders")
	r.written("paid")
	r.commit(Commit{"orders", 0, 3, tiers.NoEpoch, ""}, Commit{"paid", 0, 3, tiers.NoEpoch, ""})
	o := r.o
	var once sync.Once
	o.Node = interrupted{o.Node, func() {
		once.Do(func() {
			if err := r.broker.Purge(t.Context(), "orders", broker.History{Partition: 0, Gen: 1}); err != nil {
				t.Fatal(err)
			}
		})
	}}
	c, err := Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	_, err = c.Reset(t.Context(), "g", Reset{Time: partition.Latest})
	wantKind(t, "reset", err, tiers.StaleFence)
	if got := r.fetch("g")[tiers.TopicPartition{Topic: "paid"}].Offset; got != 3 {
		t.Errorf("the other partition was moved to %d", got)
	}
	if err := c.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestLag(t *testing.T) {
	for _, c := range []struct {
		committed, start, end tiers.Offset
		lag                   int64
	}{{3, 0, 5, 2}, {3, 4, 5, 1}, {5, 0, 5, 0}, {7, 0, 5, 0}, {3, -1, -1, -1}} {
		if got := (Progress{Committed: c.committed, LogStart: c.start, End: c.end, At: time.Time{}}).Lag(); got != c.lag {
			t.Errorf("%+v: %d", c, got)
		}
	}
}
