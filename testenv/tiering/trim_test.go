package tiering

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/internal/drive"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// deleteBelow is DeleteRecords over the wire.
func deleteBelow(t *testing.T, n *testenv.Node, offset int64) (low int64, err error) {
	t.Helper()
	ctx, cancel := n.Context()
	defer cancel()
	cl := drive.Client(t, n)
	defer cl.Close()
	os := kadm.Offsets{}
	os.Add(kadm.Offset{Topic: "log", Partition: 0, At: offset})
	got, err := kadm.NewClient(cl).DeleteRecords(ctx, os)
	if err != nil {
		t.Fatal(err)
	}
	r, ok := got.Lookup("log", 0)
	if !ok {
		t.Fatalf("no response in %v", got)
	}
	return r.LowWatermark, r.Err
}

func mustDeleteBelow(t *testing.T, n *testenv.Node, offset, want int64) {
	t.Helper()
	if low, err := deleteBelow(t, n, offset); err != nil || low != want {
		t.Fatalf("delete below %d: %d, %v, want %d", offset, low, err, want)
	}
}

// TestTrimStays: earliest and every lookup agree after each step of a
// life: a trim inside of a batch's segment in the bucket, the rotation of snapshots,
// restarts, a power cut, a kill, a rebuild, a second trim past what was copied.
func TestTrimStays(t *testing.T) {
	n := testenv.Start(t)
	n.CreateTopic("log", 1, drive.Kept("local.retention.bytes", "0"))
	times := drive.Steps(100)
	drive.WriteAt(t, n, 0, times...)
	drive.RollAndCopy(t, n)
	drive.Retain(t, n) // nothing is left on disk but the active segment
	drive.Agree(t, "before", n, 0, times)
	mustDeleteBelow(t, n, 50, 50)
	drive.Agree(t, "after the trim", n, 50, times)
	mustDeleteBelow(t, n, 30, 50) // lower: nothing happens
	ctx, cancel := n.Context()
	defer cancel()
	if _, err := n.Admin().CreateTopic(ctx, client.NewTopic{Name: "other"}); err != nil {
		t.Fatal(err)
	}
	drive.Agree(t, "after a change of topics", n, 50, times)
	for i := range 5 { // snapshots: more than are kept
		n = n.Restart()
		drive.Agree(t, fmt.Sprint("after restart ", i), n, 50, times)
	}
	mustDeleteBelow(t, n, 55, 55)
	n = n.Reopen(3)
	drive.Agree(t, "after a power cut", n, 55, times)
	mustDeleteBelow(t, n, 60, 60)
	n = n.Kill()
	drive.Agree(t, "after a kill", n, 60, times)
	mustDeleteBelow(t, n, 71, 71)
	n = n.Rebuild() // the change is in no snapshot yet
	drive.Agree(t, "after a rebuild", n, 71, times)
	n = n.Rebuild()
	drive.Agree(t, "after another rebuild", n, 71, times)
	more := append(times, drive.Steps(10)...)
	drive.WriteAt(t, n, 100, more[100:]...)
	mustDeleteBelow(t, n, 105, 105) // these are on disk only
	drive.Agree(t, "after a trim on disk", n, 105, more)
	n = n.Restart()
	drive.Agree(t, "and a restart", n, 105, more)
	mustDeleteBelow(t, n, -1, 110)
	drive.Agree(t, "after a trim to the end", n, 110, more)
	n = n.Rebuild()
	drive.Agree(t, "and a rebuild", n, 110, more)
	drive.Retain(t, n)
	noOrphans(t, n)
}

// TestDeleteRecordsOverTheWire rejects invalid requests with Kafka's error codes.
func TestDeleteRecordsOverTheWire(t *testing.T) {
	n := testenv.Start(t)
	n.CreateTopic("log", 1, drive.Kept())
	times := drive.Steps(20)
	drive.WriteAt(t, n, 0, times...)
	for offset, want := range map[int64]error{21: kerr.OffsetOutOfRange, -2: kerr.OffsetOutOfRange} {
		if low, err := deleteBelow(t, n, offset); !errors.Is(err, want) || low != -1 {
			t.Errorf("below %d: %d, %v", offset, low, err)
		}
	}
	drive.Agree(t, "after rejections", n, 0, times)
	n.Bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "cluster/change/", Sticky: true, Err: remote.ErrUnavailable})
	low, err := deleteBelow(t, n, 5)
	if !errors.Is(err, kerr.KafkaStorageError) || low != -1 || !kerr.IsRetriable(err) {
		t.Errorf("while the bucket is unavailable: %d, %v", low, err)
	}
	drive.Agree(t, "while the bucket is unavailable", n, 0, times)
	n.Bucket.Clear()
	mustDeleteBelow(t, n, 5, 5)
	drive.Agree(t, "once it is back", n, 5, times)
}

// TestTrimByTimeOverTheNode: the announced offset is the one that the log
// starts at afterwards, and what is newer than the time stays.
func TestTrimByTimeOverTheNode(t *testing.T) {
	n := testenv.Start(t)
	n.CreateTopic("log", 1, drive.Kept())
	times := []int64{100_000, 50_000, 900_000, 60_000}
	drive.WriteAt(t, n, 0, times...)
	drive.RollAndCopy(t, n)
	ctx, cancel := n.Context()
	defer cancel()
	before := client.Instant(500_000)
	plan, err := n.Admin().Trim(ctx, "log", 0, client.Trim{Before: &before, DryRun: true})
	if err != nil || plan.Offset != 2 || plan.Offsets != 2 || plan.Newest != 100_000 || plan.Newer || plan.Done {
		t.Fatalf("%+v, %v", plan, err)
	}
	drive.Agree(t, "after a dry run", n, 0, times)
	to := client.Position(4)
	risky, err := n.Admin().Trim(ctx, "log", 0, client.Trim{To: &to, Before: &before, DryRun: true})
	if err != nil || risky.Offset != 4 || risky.Newest != 900_000 || !risky.Newer {
		t.Fatalf("%+v, %v", risky, err)
	}
	_, err = n.Admin().Trim(ctx, "log", 0, client.Trim{To: &to, Before: &before, Confirm: true})
	var p *client.Problem
	if !errors.As(err, &p) || p.Status != http.StatusBadRequest || !strings.Contains(p.Detail, "nothing was deleted") {
		t.Fatalf("records newer than the time went without a word: %v", err)
	}
	drive.Agree(t, "after a rejection", n, 0, times)
	done, err := n.Admin().Trim(ctx, "log", 0, client.Trim{Before: &before, Confirm: true})
	if err != nil || !done.Done || done.Offset != plan.Offset || done.LogStart != 0 {
		t.Fatalf("%+v, %v", done, err)
	}
	drive.Agree(t, "after the trim", n, plan.Offset, times)
	done, err = n.Admin().Trim(ctx, "log", 0, client.Trim{To: &to, Before: &before, Confirm: true, AllowNewer: true})
	if err != nil || done.Offset != 4 {
		t.Fatalf("%+v, %v", done, err)
	}
	drive.Agree(t, "after a trim of newer ones", n, 4, times)
}

// TestLookUpsBelowTheStart: objects below the log start are still in the bucket, because deleting
// them fails, and no lookup finds them.
func TestLookUpsBelowTheStart(t *testing.T) {
	n := testenv.Start(t)
	n.CreateTopic("log", 1, drive.Kept("local.retention.bytes", "0"))
	// Times that go up and down, so that a hidden record would often be found first.
	times := drive.Steps(60)
	for i := range times {
		if i%7 == 3 {
			times[i] += 15_000
		}
	}
	drive.WriteAt(t, n, 0, times...)
	drive.RollAndCopy(t, n)
	drive.Retain(t, n)
	n.Bucket.Add(memory.Fault{Ops: memory.OpDelete, Key: "topics/", Sticky: true, Err: remote.ErrUnavailable})
	objects := len(n.Bucket.Keys("topics/"))
	for _, to := range []int64{1, 23, 24, 40, 60} {
		mustDeleteBelow(t, n, to, to)
		drive.Agree(t, fmt.Sprint("trimmed to ", to), n, to, times)
	}
	if now := len(n.Bucket.Keys("topics/")); now != objects {
		t.Errorf("%d objects of %d are left although deletes are rejected", now, objects)
	}
	n.Bucket.Clear()
	drive.Retain(t, n)
	noOrphans(t, n)
}
