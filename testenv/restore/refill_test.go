package restore

// Recoveries of a bucket that is newer than the backup, and has lost objects that the backup has.

import (
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway"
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
	must(t, s.Bucket.Delete(t.Context(), lost...))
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
	if plan := s.recoverWith(target, false); len(plan.Lost) != 1 || plan.Lost[0].String() != "t/0, offsets [2,4)" {
		t.Errorf("the plan is %+v", plan)
	}
}
