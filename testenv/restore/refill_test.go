package restore

// Recoveries of a bucket that is newer than the backup, and has lost objects that the backup has.

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func (s *site) recoverWith(target *memory.Bucket, dryRun bool) *gateway.RecoveryPlan {
	s.t.Helper()
	d := gateway.RecoverDeps{FS: s.FS, Bucket: s.Bucket, Now: s.now, DryRun: dryRun}
	if target != nil {
		d.Backup, d.BackupBucket = "s3://backup/main", elsewhere{target}
	}
	plan, err := gateway.Recover(s.t.Context(), config(forever), d)
	must(s.t, err)
	return plan
}

func TestRecoverCopiesLostObjectsFromTheBackup(t *testing.T) {
	for name, lose := range map[string]func(*site){
		"with the database":    func(*site) {},
		"without the database": func(s *site) { s.FS = mem.New() },
	} {
		t.Run(name, func(t *testing.T) {
			s := inWAL(t, 1)
			s.leaveOnlySegments()
			s.write("t")
			target := s.backUp()
			lost := slices.Concat(s.Bucket.Keys(remote.TopicsPrefix), s.Bucket.Keys("wal/data/"))
			s.write("t")
			s.fill("later", nil)
			s.snapshot()
			want := s.contents("t")
			s.keepOnlyDatabase()
			lose(s)
			must(t, s.Bucket.Delete(t.Context(), lost...))

			before := s.Bucket.Keys("")
			preview := s.recoverWith(target, true)
			if !preview.Whole() || !strings.HasPrefix(preview.Summary, "copy 3 objects") || len(preview.Next) == 0 {
				t.Errorf("the plan is %+v", preview)
			}
			if !slices.Equal(s.Bucket.Keys(""), before) {
				t.Error("the dry run has changed the bucket")
			}
			if plan := s.recoverWith(target, false); !plan.Applied || !plan.Whole() || plan.Summary != preview.Summary {
				t.Errorf("the plan is %+v", plan)
			}
			s.open(forever, s.FS, s.Bucket)
			s.wantContents("t", want)
			s.wantKept("later", true)
		})
	}
}

func TestRecoverFillsAGapThatAnEarlierRecoveryHasLeft(t *testing.T) {
	s := inWAL(t, 1)
	s.leaveOnlySegments()
	target, lost := s.backUp(), s.Bucket.Keys(remote.TopicsPrefix)
	s.write("t")
	s.leaveOnlySegments()
	want := s.contents("t")
	s.Shutdown()
	s.FS = mem.New()
	must(t, s.Bucket.Delete(t.Context(), slices.Concat(lost, s.Bucket.Keys("wal/data/"))...))
	if plan := s.recoverWith(nil, false); plan.Whole() {
		t.Fatalf("the plan is %+v", plan)
	}
	metadata, _ := target.Bytes(lost[1])
	s.put(lost[1], metadata) // as after an interrupted copy
	if plan := s.recoverWith(target, false); !plan.Whole() {
		t.Errorf("the plan is %+v", plan)
	}
	s.open(forever, s.FS, s.Bucket)
	s.wantContents("t", want)
}

func TestRecoverCopiesNothingThatWasRemoved(t *testing.T) {
	s, target := backedUp(t)
	erased := record{"t", 2}
	s.erase(erased)
	s.Shutdown()
	must(t, s.Bucket.Delete(t.Context(), s.Bucket.Keys(remote.TopicsPrefix)[:4]...))
	for range 2 { // the second run finds a gap in place of the rows
		s.FS = mem.New()
		s.recoverWith(target, false)
		if found := recordsIn(s.Bucket); found[erased] || !found[record{"t", 0}] {
			t.Fatalf("the bucket has %v", found)
		}
	}
}

func TestRecoverNamesTheLossIfTheBackupIsCorruptToo(t *testing.T) {
	s, target := backedUp(t)
	s.fill("later", nil)
	s.Shutdown()
	keys := target.Keys(remote.TopicsPrefix)[:4]
	must(t, s.Bucket.Delete(t.Context(), keys...))
	content, _ := target.Bytes(keys[2])
	_, err := target.Put(t.Context(), keys[2], remote.BytesBody(make([]byte, len(content))), remote.PutOptions{})
	must(t, err)
	for _, dryRun := range []bool{true, false} {
		if plan := s.recoverWith(target, dryRun); fmt.Sprint(plan.Lost) != "[t/0, offsets [2,4)]" {
			t.Errorf("the plan is %+v", plan)
		}
	}
}

// The backup has the first records of two lost segments: in a segment that was merged since, and in its WAL.
func TestRecoverTakesLostRecordsFromOtherObjectsOfTheBackup(t *testing.T) {
	for name, lose := range map[string]func(*site){
		"with the disk": func(s *site) { s.Shutdown() },
		"after a crash": func(s *site) { s.FS, _ = s.PowerCut(1) },
		"without its metadata": func(s *site) {
			s.Shutdown()
			must(s.t, s.Bucket.Delete(s.t.Context(), s.Bucket.Keys("cluster/")...))
		},
		"with the database":    (*site).keepOnlyDatabase,
		"without the database": func(s *site) { s.Shutdown(); s.FS = mem.New() },
	} {
		t.Run(name, func(t *testing.T) {
			s := inWAL(t, 1)
			s.fill("classic", nil)
			want, classic, target := s.contents("t"), s.contents("classic"), s.backUp()
			s.write("t")
			s.leaveOnlySegments()
			s.write("classic")
			s.evict("classic")
			_, err := s.Admin().Merge(t.Context(), "classic", 0)
			must(t, err)
			await.True(t, "the deletion of the sources", func() bool {
				s.clean()
				return len(s.Bucket.Keys(remote.TopicsPrefix)) == 4
			})
			lost := slices.Concat(s.Bucket.Keys(remote.TopicsPrefix), s.Bucket.Keys("wal/data/"))
			s.fill("later", nil)
			s.snapshot()
			lose(s)
			must(t, s.Bucket.Delete(t.Context(), lost...))

			for i, dryRun := range []bool{true, false, false} {
				plan := s.recoverWith(target, dryRun)
				if i < 2 && (plan.Rebuild == nil || (plan.Rebuild.Kept == nil) != (name == "without the database")) {
					t.Errorf("a surviving database must be kept, but the plan is %+v", plan)
				}
				got := fmt.Sprint(plan.Lost)
				if got != "[classic/0, offsets [2,4) t/0, offsets [2,4)]" || len(plan.Missing) > 0 {
					t.Fatalf("the plan is %+v", plan)
				}
			}
			s.open(forever, s.FS, s.Bucket)
			s.acceptLoss("t")
			s.wantContents("t", want)
			s.acceptLoss("classic")
			s.wantContents("classic", classic)
		})
	}
}

func TestRecoverCopiesNoRecordWhoseLossWasAccepted(t *testing.T) {
	s := inWAL(t, 1)
	s.leaveOnlySegments()
	first := s.Bucket.Keys(remote.TopicsPrefix)
	s.write("t")
	target := s.backUp()
	s.leaveOnlySegments()
	others := func() []string {
		return slices.DeleteFunc(s.Bucket.Keys(remote.TopicsPrefix), func(k string) bool { return slices.Contains(first, k) })
	}
	s.lose(others()...)
	s.unreadable()
	s.acceptLoss("t")
	s.Shutdown()
	must(t, s.Bucket.Delete(t.Context(), slices.Concat(others(), s.Bucket.Keys("wal/data/"))...))
	s.recoverWith(target, false)
	if found := recordsIn(s.Bucket); found[record{"t", 2}] || !found[record{"t", 0}] {
		t.Errorf("the bucket has %v", found)
	}
}

func TestRecoverCopiesTheSourcesOfAMergeWhoseDeletionIsUnfinished(t *testing.T) {
	t.Parallel()
	s := start(t, forever)
	s.fill("t", nil)
	s.write("t")
	s.evict("t")
	want, target := s.contents("t"), s.backUp()
	s.Bucket.Add(memory.Fault{Ops: memory.OpDelete, Key: remote.TopicsPrefix, Sticky: true, Err: remote.ErrDenied})
	_, err := s.Admin().Merge(t.Context(), "t", 0)
	must(t, err)
	await.True(t, "the deletion", func() bool { return len(s.Bucket.Calls(memory.OpDelete, remote.TopicsPrefix)) > 0 })
	s.Shutdown()
	s.Bucket.Clear()
	must(t, s.Bucket.Delete(t.Context(), s.Bucket.Keys(remote.TopicsPrefix)...))
	plan := s.recoverWith(target, false)
	if !plan.Whole() || !strings.Contains(fmt.Sprint(plan.Notes), "deleted keys can return") {
		t.Errorf("the plan is %+v", plan)
	}
	s.open(forever, s.FS, s.Bucket)
	s.clean()
	s.wantContents("t", want)
}

func TestRecoverTakesWhatIsIntactInTheWALOfTheBackup(t *testing.T) {
	s := inWAL(t, 3)
	target := s.backUp()
	s.leaveOnlySegments()
	lost := slices.Concat(s.Bucket.Keys(remote.TopicsPrefix), s.Bucket.Keys("wal/data/"))
	s.Shutdown()
	must(t, s.Bucket.Delete(t.Context(), lost...))
	corruptInWAL(t, target, record{"t", 2})
	if plan := s.recoverWith(target, false); fmt.Sprint(plan.Lost) != "[t/0, offsets [2,4)]" {
		t.Errorf("the plan is %+v", plan)
	}
}

// afterTheLastSnapshot returns a crashed node without a disk. Its bucket has lost a segment of "t" that has no row in
// any snapshot, and that the backup has.
func afterTheLastSnapshot(t *testing.T, fill func(*site)) (s *site, target *memory.Bucket, contents []string) {
	t.Helper()
	t.Parallel()
	s, target = start(t, forever), memory.New()
	fill(s)
	s.settle()
	s.snapshot()
	first := s.Bucket.Keys(remote.TopicsPrefix)
	s.write("t")
	s.upload("t")
	cleanRound(t, s.Bucket.Clone(), target)
	lost := slices.DeleteFunc(s.Bucket.Keys(remote.TopicsPrefix), func(k string) bool { return slices.Contains(first, k) })
	s.CreateTopic("later", 1, nil)
	contents = s.contents("t")
	_, s.Bucket = s.PowerCut(1)
	s.FS = mem.New()
	must(t, s.Bucket.Delete(t.Context(), lost...))
	return s, target, contents
}

func fillPlain(s *site) { s.fill("t", nil) }

func TestRecoverCopiesALastSegmentThatNoMetadataNames(t *testing.T) {
	s, target, want := afterTheLastSnapshot(t, fillPlain)
	s.recoverWith(target, false)
	s.open(forever, s.FS, s.Bucket)
	s.wantContents("t", want)
}

func TestRecoverCopiesTheLastSegmentOfACompactedTopic(t *testing.T) {
	s, target, want := afterTheLastSnapshot(t, func(s *site) {
		s.fill("t", settings{"cleanup.policy": "compact", "min.compaction.lag.ms": "86400000"})
	})
	if plan := s.recoverWith(target, false); !plan.Whole() {
		t.Errorf("the plan is %+v", plan)
	}
	s.open(forever, s.FS, s.Bucket)
	s.wantContents("t", want)
}

func TestRecoverTakesWhatCompactionHasNotChanged(t *testing.T) {
	t.Parallel()
	s := start(t, forever)
	s.fill("t", settings{"cleanup.policy": "compact", "min.compaction.lag.ms": "86400000", "diskless.enable": "true"})
	s.leaveOnlySegments()
	s.write("t")
	want, target := s.contents("t"), s.backUp()
	s.leaveOnlySegments()
	s.Shutdown()
	must(t, s.Bucket.Delete(t.Context(), slices.Concat(s.Bucket.Keys(remote.TopicsPrefix), s.Bucket.Keys("wal/data/"))...))
	for _, dryRun := range []bool{true, false} {
		if plan := s.recoverWith(target, dryRun); !plan.Whole() {
			t.Fatalf("the plan is %+v", plan)
		}
	}
	s.open(forever, s.FS, s.Bucket)
	s.wantContents("t", want)
}

func TestRecoverTakesNoSourceOfALostCompactedSegment(t *testing.T) {
	t.Parallel()
	s := start(t, forever)
	s.fill("t", settings{"cleanup.policy": "compact", "min.compaction.lag.ms": "86400000"})
	s.write("t")
	s.evict("t")
	target, source := s.backUp(), s.Bucket.Keys(remote.TopicsPrefix)[0]
	s.set("t", "min.compaction.lag.ms=0")
	await.True(t, "the compaction", func() bool {
		s.clean()
		return !slices.Contains(s.Bucket.Keys(remote.TopicsPrefix), source)
	})
	s.Shutdown()
	must(t, s.Bucket.Delete(t.Context(), s.Bucket.Keys(remote.TopicsPrefix)...))
	for range 2 {
		plan := s.recoverWith(target, false)
		if !strings.Contains(fmt.Sprint(plan.Notes), "compacted since") || recordsIn(s.Bucket)[record{"t", 0}] {
			t.Errorf("the plan is %+v", plan)
		}
		s.FS = mem.New()
	}
}

func TestRecoverNamesTheRecordsThatItLeavesInTheBackup(t *testing.T) {
	s, target, _ := afterTheLastSnapshot(t, func(s *site) {
		s.fill("t", nil)
		s.erase(record{"t", 0})
	})
	for _, dryRun := range []bool{true, false} {
		plan := s.recoverWith(target, dryRun)
		if !strings.Contains(fmt.Sprint(plan.Unknown), "t/0, offsets [2,4), unless a disk has them; the backup has") {
			t.Errorf("the plan is %+v", plan)
		}
	}
}

func TestRecoverCopiesNoLastSegmentThatALaterSnapshotLacks(t *testing.T) {
	s, target, _ := afterTheLastSnapshot(t, fillPlain)
	s.recoverWith(nil, false)
	s.open(forever, s.FS, s.Bucket) // a later leader continues without the segment
	s.Shutdown()
	s.FS = mem.New()
	s.recoverWith(target, false)
	if found := recordsIn(s.Bucket); found[record{"t", 2}] {
		t.Errorf("the bucket has %v", found)
	}
}

func TestRecoverReplacesTruncatedObjects(t *testing.T) {
	s := inWAL(t, 1)
	s.leaveOnlySegments()
	s.write("t")
	want, target := s.contents("t"), s.backUp()
	damaged := append(s.Bucket.Keys("wal/data/"), s.segmentKey(".log"))
	s.fill("later", nil)
	s.snapshot()
	_, s.Bucket = s.PowerCut(1)
	s.FS = mem.New()
	for _, key := range damaged {
		content, _ := s.Bucket.Bytes(key)
		s.put(key, content[:len(content)/2])
	}
	for _, dryRun := range []bool{true, false} {
		if plan := s.recoverWith(target, dryRun); !plan.Whole() {
			t.Errorf("the plan is %+v", plan)
		}
	}
	s.open(forever, s.FS, s.Bucket)
	s.wantContents("t", want)
}

func TestRecoverCopiesSegmentsDespiteALostChange(t *testing.T) {
	s, target := backedUp(t)
	want := s.contents("t")
	s.snapshot()
	before := s.Bucket.Keys("cluster/")
	s.CreateTopic("lost", 1, nil)
	change := slices.DeleteFunc(s.Bucket.Keys("cluster/"), func(k string) bool { return slices.Contains(before, k) })
	s.CreateTopic("later", 1, nil)
	_, s.Bucket = s.PowerCut(1)
	s.FS = mem.New()
	must(t, s.Bucket.Delete(t.Context(), append(change, s.Bucket.Keys(remote.TopicsPrefix)[:2]...)...))
	plan := s.recoverWith(target, false)
	if len(plan.Lost) > 0 || !strings.Contains(fmt.Sprint(plan.Notes), "the newest metadata is lost") {
		t.Errorf("the plan is %+v", plan)
	}
	s.open(forever, s.FS, s.Bucket)
	s.wantContents("t", want)
}

func TestRecoverCompletesTheCommitLogFromTheBackup(t *testing.T) {
	s := inWAL(t, 1)
	before := s.Bucket.Keys("wal/index/")
	s.write("t")
	lost := slices.DeleteFunc(s.Bucket.Keys("wal/index/"), func(k string) bool { return slices.Contains(before, k) })
	s.write("t")
	target := s.backUp()
	s.write("t")
	want := s.contents("t")
	_, s.Bucket = s.PowerCut(1)
	s.FS = mem.New()
	must(t, s.Bucket.Delete(t.Context(), lost...))

	_, err := gateway.Recover(t.Context(), config(forever), gateway.RecoverDeps{FS: s.FS, Bucket: s.Bucket, DryRun: true})
	if next := gateway.NextCommand(err); next != "rebuild --accept-loss" {
		t.Errorf("a dry run without the backup returned %v, and advises %q", err, next)
	}
	if plan := s.recoverWith(target, false); !plan.Whole() {
		t.Errorf("the plan is %+v", plan)
	}
	s.open(forever, s.FS, s.Bucket)
	s.wantContents("t", want)
}

// loseAnAcceptedLoss gives up offsets 2 and 3, and then loses every segment. The backup has all records, and so have
// the WAL objects, which are released.
func loseAnAcceptedLoss(t *testing.T) (_ *site, backup *memory.Bucket, kept []string) {
	t.Helper()
	s := inWAL(t, 3)
	s.leaveOnlySegments()
	all, target, key := s.contents("t"), s.backUp(), s.segmentKey(".log")
	content, _ := s.Bucket.Bytes(key)
	s.put(key, bytes.ReplaceAll(content, []byte("<<t 2>>"), []byte("<<bad>>")))
	s.lose()
	s.unreadable()
	s.acceptLoss("t")
	await.True(t, "the deletion of the corrupt segment", func() bool {
		s.clean()
		return !slices.Contains(s.Bucket.Keys(remote.TopicsPrefix), key)
	})
	s.Shutdown()
	must(t, s.Bucket.Delete(t.Context(), s.Bucket.Keys(remote.TopicsPrefix)...))
	return s, target, slices.Delete(all, 2, 4)
}

func TestReleasedWALObjectsDoNotUndoAnAcceptedLoss(t *testing.T) {
	s, _, kept := loseAnAcceptedLoss(t)
	if plan := s.recoverWith(nil, false); fmt.Sprint(plan.Lost) != "[t/0, offsets [2,4)]" {
		t.Errorf("the plan is %+v", plan)
	}
	s.open(forever, s.FS, s.Bucket)
	await.True(t, "the end of the recovery's check", func() bool {
		return s.Admin().Reopen(t.Context(), "t", 0, true) == nil
	})
	s.wantContents("t", kept)
}

func TestRecoverAdvisesARepairIfTheBackupsSegmentHasAnAcceptedLoss(t *testing.T) {
	s, target, kept := loseAnAcceptedLoss(t)
	must(t, s.Bucket.Delete(t.Context(), s.Bucket.Keys("wal/data/")...))
	if plan := s.recoverWith(target, false); !strings.Contains(fmt.Sprint(plan.Notes), "'s3://backup/main' --repair") {
		t.Errorf("the plan is %+v", plan)
	}
	s.open(forever, s.FS, s.Bucket)
	must(t, s.repairAll(target))
	s.wantContents("t", kept)
}

func TestRecoverCopiesBeforeItAdvisesAcceptingLostCommits(t *testing.T) {
	s := inWAL(t, 1)
	s.fill("classic", nil)
	target, lost, before := s.backUp(), s.Bucket.Keys(remote.TopicsPrefix), s.Bucket.Keys("wal/index/")
	s.write("t")
	added := slices.DeleteFunc(s.Bucket.Keys("wal/index/"), func(k string) bool { return slices.Contains(before, k) })
	s.write("t")
	_, s.Bucket = s.PowerCut(1)
	s.FS = mem.New()
	must(t, s.Bucket.Delete(t.Context(), append(lost, added...)...))
	plan := s.recoverWith(target, false)
	if plan.Whole() || !plan.Applied || plan.Rebuild != nil || !strings.HasPrefix(plan.Next[0], "repeat this command") {
		t.Errorf("the plan is %+v", plan)
	}
	if !recordsIn(s.Bucket)[record{"classic", 0}] {
		t.Error("the segment was not copied")
	}
	d := gateway.RecoverDeps{FS: s.FS, Bucket: s.Bucket, Backup: "s3://backup/main", BackupBucket: elsewhere{target}}
	if _, err := gateway.Recover(t.Context(), config(forever), d); gateway.NextCommand(err) != "rebuild --accept-loss" {
		t.Errorf("the repeat returned %v", err)
	}
}

func TestRecoverNamesATrimThatOnlyTheDiskShows(t *testing.T) {
	t.Parallel()
	s := start(t, forever)
	s.fill("t", nil)
	s.fill("untrimmed", nil)
	target := s.backUp()
	s.trimTo("t", 1)
	s.Shutdown()
	must(t, s.FS.Remove(testenv.DataDir+"/"+gateway.ControlFile))
	s.Bucket = memory.New()
	notes := fmt.Sprint(s.recoverWith(target, false).Notes)
	if !strings.Contains(notes, "`strandline topic trim t/0 --to 1 --yes`") || strings.Contains(notes, "untrimmed") {
		t.Errorf("the notes are %s", notes)
	}
}
