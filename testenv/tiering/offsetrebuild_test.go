package tiering

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/testenv/internal/drive"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
	"github.com/strandline-io/strandline/tiers/wal"
)

func commitOffset(t *testing.T, n *testenv.Node, group string, offset int64) {
	t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset("log", 0, offset, -1)
	succeeds(t, kadm.NewClient(drive.Client(t, n)).CommitAllOffsets(t.Context(), group, offsets))
}

// wantCommitted checks a group's offset, which is -1 if it has none.
func wantCommitted(t *testing.T, n *testenv.Node, group string, want int64) {
	t.Helper()
	offsets, err := kadm.NewClient(drive.Client(t, n)).FetchOffsetsForTopics(t.Context(), group, "log")
	succeeds(t, err)
	if got := offsets["log"][0].At; got != want {
		t.Fatalf("group %s has offset %d, want %d", group, got, want)
	}
}

func awaitOffsetInBucket(t *testing.T, n *testenv.Node, group string, want tiers.Offset) {
	t.Helper()
	await.True(t, "the offset is in the bucket", func() bool {
		r, err := wal.Recover(t.Context(), n.Bucket)
		succeeds(t, err)
		groups, _ := r.Offsets()
		return len(groups[group]) == 1 && groups[group][0].Offset == want
	})
}

func TestFirstAndBackwardCommitsSurviveTheDisk(t *testing.T) {
	t.Parallel()
	n := walNode(t, "diskless.enable", "true")
	writeBatch(t, n, 0, drive.Steps(20)...)
	commitOffset(t, n, "new", 20)
	commitOffset(t, n, "back", 15)
	commitOffset(t, n, "back", 5)
	writeBatch(t, n, 20, drive.Steps(30)...)
	n, report := rebuildFrom(t, n.Config, n.Bucket.Clone(), false)
	wantCommitted(t, n, "new", 20)
	wantCommitted(t, n, "back", 5)
	var text strings.Builder
	report.WriteTo(&text)
	for _, want := range []string{"group back: restored 1 offset", "group new: restored 1 offset", "the last 5 s"} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("%q is not in the report:\n%s", want, &text)
		}
	}

	// A forward commit does not wait for the bucket, and a clean stop copies it.
	n.Bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "wal/", Sticky: true, Err: remote.ErrDenied})
	commitOffset(t, n, "new", 40)
	n.Bucket.Clear()
	n.Shutdown()
	wantCommitted(t, n.Rebuild(), "new", 40)
}

func TestNegativeCommitSurvivesTheDisk(t *testing.T) {
	t.Parallel()
	n := walNode(t, "diskless.enable", "true")
	writeBatch(t, n, 0, drive.Steps(20)...)
	commitOffset(t, n, "cleared", 15)
	commitOffset(t, n, "cleared", -1)
	commitOffset(t, n, "rewound", 15)
	commitOffset(t, n, "rewound", -2)
	n, _ = rebuildFrom(t, n.Config, n.Bucket.Clone(), false)
	wantCommitted(t, n, "cleared", -1)
	wantCommitted(t, n, "rewound", 0)
}

func TestResetAndDeletionSurviveTheDisk(t *testing.T) {
	t.Parallel()
	n := walNode(t, "strandline.retention.protected.groups", "protected")
	writeBatch(t, n, 0, drive.Steps(50)...)
	drive.RollAndCopy(t, n)
	commitOffset(t, n, "protected", 50)
	commitOffset(t, n, "deleted", 10)
	succeeds(t, n.Broker().Snapshot(t.Context()))
	_, err := n.Admin().Reset(t.Context(), "protected", client.Reset{To: new(client.Position(0)), Confirm: true})
	succeeds(t, err)
	succeeds(t, n.Admin().DeleteGroup(t.Context(), "deleted"))
	drive.Alter(t, n, "retention.ms", "1")
	n = n.Rebuild()
	drive.Retain(t, n)
	wantCommitted(t, n, "protected", 0)
	wantCommitted(t, n, "deleted", -1)
	expect(t, n, 50)
}

func TestClassicCommitsDoNotWaitForTheBucket(t *testing.T) {
	t.Parallel()
	n := walNode(t)
	writeBatch(t, n, 0, drive.Steps(10)...)
	drive.RollAndCopy(t, n)
	writeBatch(t, n, 10, drive.Steps(10)...)
	n.Bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "wal/", Sticky: true, Err: remote.ErrDenied})
	commitOffset(t, n, "g", 20)
	_, err := n.Admin().Reset(t.Context(), "g", client.Reset{To: new(client.Position(18)), Confirm: true})
	failsWith(t, err, "the change is in effect, but a rebuild would undo it")
	n.Bucket.Clear()
	awaitOffsetInBucket(t, n, "g", 18)

	// The log ends at 10 after the rebuild, and the lowered offset is stored before the node starts.
	b := n.Bucket.Clone()
	_, err = gateway.Rebuild(t.Context(), n.Config, gateway.RebuildDeps{FS: mem.New(), Bucket: b})
	succeeds(t, err)
	r, err := wal.Recover(t.Context(), b)
	succeeds(t, err)
	if groups, _ := r.Offsets(); groups["g"][0].Offset != 10 {
		t.Fatalf("the commit log has %v", groups)
	}
}

func TestCleanStopCopiesTheOffsetsThatACrashLeftBehind(t *testing.T) {
	t.Parallel()
	n := walNode(t, "diskless.enable", "true")
	writeBatch(t, n, 0, drive.Steps(20)...)
	commitOffset(t, n, "g", 5)
	commitOffset(t, n, "g", 15)
	n = n.Kill()
	n.Shutdown()
	wantCommitted(t, n.Rebuild(), "g", 15)
}
