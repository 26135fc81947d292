package partition

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// TestFollowerTakesNoDiscardedTail: the remote segment extends beyond the end of the leader's
// epoch. The replica starts at that end, with the producer state there instead of that of the discarded tail.
func TestFollowerTakesNoDiscardedTail(t *testing.T) {
	c := newCluster(t, 2)
	defer c.end()
	l := c.nodes[1]
	l.fill(3)
	l.writeTransaction(Transaction{ProducerID: 9, Serial: 1}, 0, false)
	l.fill(1)
	c.sync(2)
	l.roll()
	l.runAll() // copied
	c.crash(2, func(*mem.FS) *mem.FS { return mem.New() })
	at, err := c.nodes[2].Position()
	if err != nil {
		t.Fatal(err)
	}
	at.Next = 0 // like a replica that has been offline since before the first upload
	for end, open := range map[tiers.Offset]int{4: 1, 6: 0} {
		start, err := c.nodes[2].startFor(t.Context(), at, Beyond{LocalLogStart: end, LogEnd: 9, Epoch: 1, EpochEnd: end})
		if err != nil || start.At != end || start.Lineage.String() != "{1:0}" {
			t.Errorf("the epoch ends at %d: %+v, %v", end, start, err)
		}
		if got := loadProducers(t, start.Producers).Undecided(); len(got) != open {
			t.Errorf("at offset %d, the open transactions are %+v, want %d", end, got, open)
		}
	}
}

// TestFollowerBeyondTheLeader: one whose log is longer than the leader's, and which cannot
// name an epoch that the leader knows, is cut to its end.
func TestFollowerBeyondTheLeader(t *testing.T) {
	c := newCluster(t, 2)
	defer c.end()
	c.nodes[1].fill(4)
	c.sync(2)
	r := c.sendFetch(2, 1<<20)
	r.b = &Beyond{LogEnd: 3, Epoch: tiers.NoEpoch, EpochEnd: tiers.NoOffset}
	if err := c.take(2, r); err != nil {
		t.Fatal(err)
	}
	c.want(2, "{1:0} [0,3) HW 3")
	r = c.sendFetch(2, 1<<20)
	r.b = &Beyond{LogEnd: 3, Epoch: tiers.NoEpoch, EpochEnd: tiers.NoOffset}
	wantKind(t, c.take(2, r), tiers.Conflict) // T4
}

// TestFollowerValidatesBatches: a batch that was corrupted in transit is rejected and fetched again.
func TestFollowerValidatesBatches(t *testing.T) {
	c := newCluster(t, 2)
	defer c.end()
	c.nodes[1].fill(2)
	r := c.sendFetch(2, 1<<20)
	r.f.Records = slices.Clone(r.f.Records)
	r.f.Records[len(r.f.Records)-1] ^= 1
	wantKind(t, c.take(2, r), tiers.CorruptMessage)
	c.want(2, "{} [0,0) HW 0")
	c.sync(2)
	c.want(2, "{1:0} [0,2) HW 2")
}

// TestBusyReplicaIsInSync: a replica that reaches the log end as of its previous fetch is not
// lagging, even if more records have arrived since.
func TestBusyReplicaIsInSync(t *testing.T) {
	c := newCluster(t, 2)
	defer c.end()
	now := time.Now()
	for _, m := range c.nodes {
		m.s.now = func() time.Time { return now }
	}
	for range 6 {
		r := c.sendFetch(2, 1<<20)
		c.nodes[1].fill(1)
		now = now.Add(replicaLag / 3)
		if err := c.take(2, r); err != nil {
			t.Fatal(err)
		}
		c.nodes[1].runAll()
		if got := fmt.Sprint(c.first.rows.inSync); got != "[1 2]" {
			t.Fatalf("in sync: %s", got)
		}
	}
}

// versionedRows is a registry whose version is a listing of the rows.
type versionedRows struct{ *rows }

func (r versionedRows) SegmentsVersion(context.Context, tiers.PartitionID, tiers.HistoryGen) (string, error) {
	return fmt.Sprint(r.list()), nil
}

func TestIdleFollowerReadsNoRows(t *testing.T) {
	c := newClusterWith(t, 2, func(w *world) {
		if w.id.Node == 2 {
			w.tweak = func(d *Deps) { d.Registry = versionedRows{w.rows} }
		}
	})
	defer c.end()
	leader, follower := c.nodes[1], c.nodes[2]
	rowReads := func() (n int) {
		c.first.rows.calls = nil
		for range 3 {
			follower.step(follower.s.retention.startPass)
			follower.runAll()
		}
		return strings.Count(fmt.Sprint(c.first.rows.calls), "segments")
	}
	if n := rowReads(); n != 0 {
		t.Errorf("an idle follower read the rows %d times", n)
	}
	leader.fill(6)
	c.sync(2)
	leader.roll()
	leader.runAll()
	if n := rowReads(); n != 1 || follower.RemoteBytes() == 0 {
		t.Errorf("after an upload the follower read the rows %d times and has %d remote bytes", n, follower.RemoteBytes())
	}
}

// vanishingRows returns the rows once, as if the leader then deleted their segments.
type vanishingRows struct {
	*rows
	read *bool
}

func (r vanishingRows) Segments(
	ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen,
) ([]tiers.RemoteSegment, error) {
	if *r.read {
		return nil, nil
	}
	*r.read = true
	return r.rows.Segments(ctx, id, gen)
}

// The broker soon repeats an attempt that has timed out, but waits minutes after a loss.
func TestOpeningFollowerTellsADeletedSegmentFromALostOne(t *testing.T) {
	for deleted, want := range map[bool]tiers.Kind{true: tiers.TimedOut, false: tiers.StorageFailed} {
		c := newCluster(t, 2)
		leader, w := c.nodes[1], c.nodes[2].w
		leader.fill(6)
		c.sync(2)
		leader.roll()
		leader.runAll()
		c.end()
		if err := c.first.bucket.Delete(t.Context(), c.first.bucket.Keys("")...); err != nil {
			t.Fatal(err)
		}
		w.crash(mem.New())
		d := w.deps(nil)
		if deleted {
			d.Registry = vanishingRows{c.first.rows, new(bool)}
		}
		_, err := openState(t.Context(), c.identity(2), w.config, d)
		wantKind(t, err, want)
	}
}
