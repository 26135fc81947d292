package broker

// Polls of owners that real purges and deletions replace. Each order of steps is in
// tiers/partition; here is that they hold together.

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// gate is a scheduler that holds the jobs at one point until it is opened.
type gate struct {
	partition.Scheduler
	point   string
	reached chan struct{}
	open    chan struct{}
	ended   chan struct{}
}

func newGate(point string) *gate {
	return &gate{partition.NewPool(2), point, make(chan struct{}), make(chan struct{}), make(chan struct{})}
}

func (g *gate) Go(p partition.Point, f func()) {
	select {
	case <-g.open:
	default:
		if p.Name == g.point {
			go func() {
				defer close(g.ended)
				close(g.reached)
				<-g.open
				f()
			}()
			return
		}
	}
	g.Scheduler.Go(p, f)
}

func onward(group string, commit bool) partition.PollRequest {
	return partition.PollRequest{Group: group, Count: 100, MaxBytes: 1 << 20, Commit: commit}
}

// given are the values that a poll of t-0 gives.
func (n *node) given(r partition.PollRequest) (values []string) {
	n.t.Helper()
	res, err := n.owner("t", 0).Poll(n.t.Context(), r)
	if err != nil {
		n.t.Fatal(err)
	}
	for i, rec := range res.Records {
		if rec.Offset != res.From+tiers.Offset(i) {
			n.t.Fatalf("offset %d after %d records from %d on", rec.Offset, i, res.From)
		}
		values = append(values, string(rec.Value))
	}
	return values
}

func (n *node) write(what string, records int) (values []string) {
	n.t.Helper()
	for i := range records {
		values = append(values, fmt.Sprint(what, i))
		if at, err := n.append("t", 0, values[i]); err != nil || at != tiers.Offset(i) {
			n.t.Fatalf("record %d at %d, %v", i, at, err)
		}
	}
	return values
}

// uncancelableStore is a control database that ignores cancellation, and lets a test intervene right
// before and after a purge.
type uncancelableStore struct {
	control.Store
	before, after func()
}

func (h *uncancelableStore) CommitOffsets(ctx context.Context, ses control.Session, cs []control.OffsetCommit) error {
	return h.Store.CommitOffsets(context.WithoutCancel(ctx), ses, cs)
}

func (h *uncancelableStore) Purge(ctx context.Context, ses control.Session, id tiers.TopicID, to map[int32]tiers.HistoryGen) (control.Topic, error) {
	h.before()
	defer h.after()
	return h.Store.Purge(ctx, ses, id, to)
}

// heldPoll is a node with a poll of group g that is held at a point.
type heldPoll struct {
	*node
	store   *uncancelableStore
	gate    *gate
	outcome chan error
}

func holding(t *testing.T, point string, records int, commit bool) *heldPoll {
	t.Helper()
	r := newRig(t)
	nothing := func() {}
	u := &heldPoll{store: &uncancelableStore{r.store, nothing, nothing}, gate: newGate(point), outcome: make(chan error, 1)}
	r.store = u.store
	r.change = func(o *Options) { o.Scheduler = u.gate }
	u.node = r.start()
	u.create("t", 1)
	u.write("old", records)
	old := u.owner("t", 0)
	go func() {
		_, err := old.Poll(t.Context(), onward("g", commit))
		u.outcome <- err
	}()
	<-u.gate.reached
	return u
}

// release lets the poll go on, and returns once the held step is over.
func (u *heldPoll) release() {
	close(u.gate.open)
	<-u.gate.ended
}

// wantNothingMoved: the poll failed, nothing is stored, and the next one gives all
// that there is now.
func (u *heldPoll) wantNothingMoved(want []string, commit bool, kinds ...tiers.Kind) {
	u.t.Helper()
	if err := <-u.outcome; !slices.Contains(kinds, tiers.KindOf(err)) {
		u.t.Errorf("the poll ended with %v", err)
	}
	if p, err := u.Progress(u.t.Context(), "t", 0, "g"); err != nil || p.Stored != tiers.NoOffset || p.LastPolled != tiers.NoOffset {
		u.t.Errorf("progress %+v, %v", p, err)
	}
	if got := u.given(onward("g", commit)); !slices.Equal(got, want) {
		u.t.Errorf("the next poll gave %v, want %v", got, want)
	}
}

// TestI1: a poll is held, the history ends, another one begins and gets records; then
// the poll goes on.
func TestAHistoryEndsUnderAPoll(t *testing.T) {
	for _, c := range []struct{ old, new, purges int }{{3, 5, 1}, {10, 2, 1}, {3, 5, 2}} {
		for _, commit := range []bool{true, false} {
			t.Run(fmt.Sprintf("%+v commit=%v", c, commit), func(t *testing.T) {
				u := holding(t, "poll.read", c.old, commit)
				for gen := range c.purges {
					must(t, u.purge("t", 0, tiers.HistoryGen(gen+1)))
				}
				want := u.write("new", c.new)
				u.release()
				u.wantNothingMoved(want, commit, tiers.HistoryChanged)
			})
		}
	}
}

// TestATopicIsMadeAgain: likewise for a topic that goes and comes back under its
// name.
func TestATopicIsMadeAgain(t *testing.T) {
	u := holding(t, "poll.read", 3, true)
	topic, _ := u.Catalog().Topic("t")
	must(t, u.DeleteTopic(t.Context(), topic.ID))
	u.create("t", 1)
	want := u.write("new", 5)
	u.release()
	u.wantNothingMoved(want, true, tiers.Closed)
}

// TestAHistoryEndsUnderACommit: a poll's commit was accepted but is not stored yet. If it is
// stored just before the purge, it is deleted with the old history. Just after the purge, it is
// rejected.
func TestAHistoryEndsUnderACommit(t *testing.T) {
	for _, before := range []bool{true, false} {
		t.Run(fmt.Sprintf("stored before=%v", before), func(t *testing.T) {
			u := holding(t, "commit.assign", 3, true)
			step := func() {
				u.release()
				c, ok, err := u.store.Offset(t.Context(), "g", u.owner("t", 0).Identity().ID)
				if err != nil || ok != before || ok && c.Offset != 3 {
					t.Errorf("stored %+v %v, %v", c, ok, err)
				}
			}
			if before {
				u.store.before = step
			} else {
				u.store.after = step
			}
			must(t, u.purge("t", 0, 1))
			u.wantNothingMoved(u.write("new", 5), true, tiers.HistoryChanged)
		})
	}
}

// TestProgress: what polls store is what Kafka's committed offsets are, a restart keeps
// it, and it can be moved either way, but not with an offset of another history.
func TestProgress(t *testing.T) {
	r := newRig(t)
	n := r.start()
	topic := n.create("t", 1)
	n.write("", 5)
	group, err := GroupOf("c", "")
	must(t, err)
	n.given(onward(group, true))
	n.end()
	n = r.start()
	n.Settle(t.Context())
	check := func(want Progress) {
		t.Helper()
		if got, err := n.Progress(t.Context(), "t", 0, group); err != nil || got != want {
			t.Errorf("%+v, %v, want %+v", got, err, want)
		}
	}
	check(Progress{History: 1, Stored: 5, LastPolled: tiers.NoOffset, End: 5})
	set := func(history tiers.HistoryGen, o tiers.Offset) error {
		return n.SetProgress(t.Context(), n.o.Session, "t", 0, group, history, o)
	}
	must(t, set(1, 2))
	n.given(onward(group, false))
	check(Progress{History: 1, Stored: 2, LastPolled: 4, End: 5})
	wantKind(t, "beyond the end", set(1, 6), tiers.OffsetOutOfRange, "[0,5], not 6")
	wantKind(t, "below 0", set(1, -1), tiers.OffsetOutOfRange)
	must(t, n.ForgetProgress(t.Context(), n.o.Session, "t", 0, group))
	check(Progress{History: 1, Stored: tiers.NoOffset, LastPolled: tiers.NoOffset, End: 5})
	must(t, r.store.CommitOffsets(t.Context(), n.o.Session, []control.OffsetCommit{
		{Group: group, Partition: tiers.PartitionID{Topic: topic.ID}, Gen: 1, Offset: 3, Epoch: tiers.NoEpoch}, // a Kafka client
	}))
	if got := n.given(onward(group, false)); fmt.Sprint(got) != "[3 4]" {
		t.Errorf("gave %v", got)
	}
	if _, err := n.Trim(t.Context(), "t", 0, Trim{To: new(tiers.Offset(2))}); err != nil {
		t.Fatal(err)
	}
	must(t, set(1, 0)) // from the beginning
	check(Progress{History: 1, Stored: 2, LastPolled: 4, LogStart: 2, End: 5})
	must(t, n.purge("t", 0, 1))
	n.write("new", 5)
	wantKind(t, "of the old history", set(1, 3), tiers.Conflict, "nothing was stored", "history_gen was 1 and is now 2")
	check(Progress{History: 2, Stored: tiers.NoOffset, LastPolled: tiers.NoOffset, End: 5})
}

func TestGroupOf(t *testing.T) {
	for _, c := range []struct{ consumer, group, want string }{{"", "", ""}, {"c", "", "consumer:c"}, {"", "g", "g"}} {
		if got, err := GroupOf(c.consumer, c.group); err != nil || got != c.want {
			t.Errorf("%+v: %q, %v", c, got, err)
		}
	}
	for _, c := range []struct{ consumer, group, words string }{
		{"c", "g", "give one of them"}, {"", "consumer:c", `use consumer "c"`}, {strings.Repeat("c", maxReaderName+1), "", "at most 1024"},
	} {
		_, err := GroupOf(c.consumer, c.group)
		wantKind(t, c.words, err, tiers.InvalidRequest, c.words)
	}
}

// leavingStore ends the request once its deletion of offsets is committed.
type leavingStore struct {
	control.Store
	endRequest func()
}

func (s *leavingStore) DeleteOffsets(
	ctx context.Context, ses control.Session, group string, ids []tiers.PartitionID,
) error {
	defer s.endRequest()
	return s.Store.DeleteOffsets(ctx, ses, group, ids)
}

func TestForgettingProgressOutlivesItsRequest(t *testing.T) {
	r := newRig(t)
	store := &leavingStore{Store: r.store}
	r.store = store
	n := r.start()
	n.create("t", 1)
	n.write("", 5)
	group, err := GroupOf("c", "")
	must(t, err)
	for range 20 { // the partition can also accept a call whose context has ended
		n.given(onward(group, true))
		ctx, cancel := context.WithCancel(t.Context())
		store.endRequest = cancel
		_ = n.ForgetProgress(ctx, n.o.Session, "t", 0, group) // its caller has gone
		got, err := n.Progress(t.Context(), "t", 0, group)
		if err != nil || got.Stored != tiers.NoOffset || got.LastPolled != tiers.NoOffset {
			t.Fatalf("%+v, %v", got, err)
		}
	}
}
