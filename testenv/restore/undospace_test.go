package restore

// The trash beside a bucket or a disk that is slow or full.

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func (s *site) freeSpace(to client.Position) client.Trimmed {
	s.t.Helper()
	out, err := s.Admin().Trim(s.t.Context(), "t", 0, client.Trim{To: &to, Confirm: true, FreeSpace: true})
	must(s.t, err)
	return out
}

func (s *site) rejectPuts(key string) {
	s.Bucket.Add(memory.Fault{Ops: memory.OpPut, Key: key, Sticky: true, Err: remote.ErrDenied})
	s.t.Cleanup(s.Bucket.Clear)
}

// fillDisk leaves the node's disk 1% of its space.
func (s *site) fillDisk() {
	s.t.Helper()
	const size = 32 << 20
	s.FS.SetCapacity(size)
	free, _, err := s.FS.Free(s.Config.DataDir)
	must(s.t, err)
	f, err := s.FS.OpenFile("/ballast", os.O_CREATE|os.O_WRONLY, 0o644)
	must(s.t, err)
	_, err = f.WriteAt(make([]byte, free-size/100), 0)
	must(s.t, errors.Join(err, f.Close()))
}

func TestTrimToFreeSpaceEmptiesTheTrashOfItsHistory(t *testing.T) {
	t.Parallel()
	for _, rowsStay := range []string{"0", "3600000"} {
		s := start(t, settings{"file.delete.delay.ms": rowsStay})
		s.fill("t", nil)
		purged := s.contents("t")
		s.purge("t")
		s.write("t")
		s.trimTo("t", 2)
		s.rejectPuts("")
		out, left := s.freeSpace(2), s.trash()
		if out.Freed.Bytes == 0 || len(left) != 1 || left[0].Cause != "purge" || recordsIn(s.Bucket)[record{"t", 2}] {
			t.Fatalf("%+v, %+v, %q", out.Freed, left, s.Bucket.Keys("topics/"))
		}
		s.Bucket.Clear()
		s.undo(client.NewRestore{Topic: "t", As: "back"})
		s.wantContents("back", purged)
	}
}

func TestFreeingSpaceSparesARunningRestore(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", nil)
	first := s.Bucket.Keys("topics/")[0]
	s.write("t")
	s.upload("t")
	s.write("t")
	want, resume := s.contents("t"), make(chan struct{})
	s.trimTo("t", 2)
	s.Bucket.Add(memory.Fault{Ops: memory.OpAny &^ memory.OpDelete, Key: first, Sticky: true, Hold: resume})
	_, err := s.Admin().RestoreTopic(t.Context(), client.NewRestore{Topic: "t", As: "back"})
	must(t, err)
	s.freeSpace(4)
	_, err = s.Admin().DeleteTopicToFreeSpace(t.Context(), "t")
	must(t, err)
	close(resume)
	s.awaitRestore(client.RestoreComplete)
	s.wantContents("back", want)
}

func TestTrashOfAFullBucketCanBeEmptiedUnlessItIsHeld(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", nil)
	s.fill("held", nil)
	s.remove("t")
	s.trimTo("held", 2)
	s.rejectPuts("")
	if s.Admin().AlterConfigs(t.Context(), "held", map[string]*string{"strandline.legal.hold": new("true")}) == nil {
		t.Fatal("the hold was published")
	}
	_, err := s.Admin().EmptyTrash(t.Context(), client.EmptyTrash{Topic: "t"})
	must(t, err)
	_, err = s.Admin().EmptyTrash(t.Context(), client.EmptyTrash{Topic: "held"})
	if got := recordsIn(s.Bucket); err == nil || got[record{"t", 0}] || !got[record{"held", 0}] {
		t.Fatalf("%v, %v", got, err)
	}
}

func TestFullDiskEmptiesTheTrashThatIsNotHeld(t *testing.T) {
	t.Parallel()
	s, c := &site{t: t, written: map[string]int{}}, config(nil)
	c.DataDir, c.Bucket = t.TempDir(), "dir:"+t.TempDir() // they only name the device
	var err error
	s.Node, err = testenv.OpenAt(t, c, mem.New(), memory.New(), s.now)
	must(t, err)
	for _, name := range []string{"held", "t"} {
		s.fill(name, nil)
		s.trimTo(name, 2)
	}
	s.set("held", "strandline.legal.hold=true")
	s.fillDisk()
	await.True(t, "the deletion", func() bool { return !recordsIn(s.Bucket)[record{"t", 0}] })
	if left := s.trash(); len(left) != 1 || !recordsIn(s.Bucket)[record{"held", 0}] {
		t.Fatalf("%+v", left)
	}
}

func TestShortenedRetentionWaitsForUploadsUntilTheDiskIsFull(t *testing.T) {
	t.Parallel()
	for _, full := range []bool{false, true} {
		s := start(t, nil)
		s.CreateTopic("t", 1, nil)
		s.write("t")
		want := s.contents("t")
		s.rejectPuts("topics/")
		s.set("t", "retention.ms=1")
		expired := func() bool { return !s.serves(record{"t", 0}) }
		await.True(t, "an attempt to expire the records on disk", func() bool {
			s.ahead.Add(int64(10 * time.Second))
			return strings.Contains(fmt.Sprint(s.Admin().Retain(t.Context(), "t", 0, true)), "not in the trash") || expired()
		})
		s.wantContents("t", want)
		if full {
			s.fillDisk()
		} else {
			s.Bucket.Clear()
			s.upload("t")
		}
		await.True(t, "the expiry", func() bool { return s.Admin().Retain(t.Context(), "t", 0, true) == nil && expired() })
		if !full {
			s.undo(client.NewRestore{Topic: "t", As: "back"})
			s.wantContents("back", want)
		}
	}
}

func TestFailedPurgeDoesNotKeepATrimFromFreeingSpace(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", nil)
	s.Bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "trash/", Sticky: true, Applied: true, Err: remote.ErrDenied})
	if s.tryPurge("t") == nil || s.freeSpace(2).Freed.Bytes == 0 || len(recordsIn(s.Bucket)) > 0 {
		t.Fatal(s.Bucket.Keys(""))
	}
}

func TestDeletionFreesTheEarlierTrashOfAFullBucket(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", nil)
	s.trimTo("t", 2)
	s.rejectPuts("")
	freed, err := s.Admin().DeleteTopicToFreeSpace(t.Context(), "t")
	if err != nil || freed.Bytes == 0 || len(recordsIn(s.Bucket)) > 0 {
		t.Fatalf("%+v, %v, %q", freed, err, s.Bucket.Keys("topics/"))
	}
}

func TestRestoreCanBeCanceledOnAFullBucket(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", nil)
	s.trimTo("t", 2)
	records := s.Bucket.Keys("topics/")[0]
	s.Bucket.Add(memory.Fault{Ops: memory.OpAny &^ memory.OpDelete, Key: records, Sticky: true, Err: remote.ErrDenied})
	_, err := s.Admin().RestoreTopic(t.Context(), client.NewRestore{Topic: "t", As: "back"})
	must(t, err)
	s.rejectPuts("")
	if freed := s.freeSpace(2).Freed; freed.Bytes > 0 || freed.Spared == 0 {
		t.Fatalf("%+v", freed)
	}
	_, err = s.Admin().DeleteTopicToFreeSpace(t.Context(), "back")
	must(t, err)
	await.True(t, "free space", func() bool { return s.freeSpace(2).Freed.Bytes > 0 })
}

func TestEmptyingSparesARemovalThatItDidNotList(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", nil)
	want := s.contents("t")
	s.rejectPuts("cluster/change/")
	if s.Admin().DeleteTopic(t.Context(), "t") == nil {
		t.Fatal("the deletion was published")
	}
	_, err := s.Admin().EmptyTrash(t.Context(), client.EmptyTrash{All: true})
	must(t, err)
	s.Bucket.Clear()
	await.True(t, "the entry", func() bool { return len(s.trash()) == 1 })
	s.undo(client.NewRestore{Topic: "t"})
	s.wantContents("t", want)
}
