package restore

import (
	"io/fs"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

const controlPath = testenv.DataDir + "/" + gateway.ControlFile

func rebuildInPlace(t *testing.T, disk fsys.FS, b *memory.Bucket) rebuild.Report {
	t.Helper()
	report, err := gateway.Rebuild(t.Context(), config(nil), gateway.RebuildDeps{InPlace: true, FS: disk, Bucket: b})
	must(t, err)
	return report
}

// oversized makes the control database look like one of 64 GiB. SQLite ignores what follows its last page.
type oversized struct{ fsys.FS }

type oversizedFile struct{ fsys.File }

type oversizedInfo struct{ fs.FileInfo }

func (oversizedInfo) Size() int64 { return 64 << 30 }

func (f oversizedFile) Stat() (fs.FileInfo, error) {
	info, err := f.File.Stat()
	return oversizedInfo{info}, err
}

func (o oversized) Stat(name string) (fs.FileInfo, error) {
	info, err := o.FS.Stat(name)
	if err == nil && name == controlPath {
		info = oversizedInfo{info}
	}
	return info, err
}

func (o oversized) OpenFile(name string, flag int, perm fs.FileMode) (fsys.File, error) {
	f, err := o.FS.OpenFile(name, flag, perm)
	if err == nil && name == controlPath {
		f = oversizedFile{f}
	}
	return f, err
}

func corruptControl(t *testing.T, disk *mem.FS) {
	t.Helper()
	must(t, fsys.WriteFileAtomic(disk, controlPath, []byte(strings.Repeat("corrupt ", 1024)), 0o600))
}

func TestRetentionOfARolledBackBucketDeletesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		crash, corrupt, oversized bool
		says                      string
	}{
		"a large database":             {oversized: true, says: "the bucket is older"},
		"only a change is missing":     {crash: true, says: "ends at revision"},
		"a corrupt database":           {corrupt: true, says: "could not be compared"},
		"a corrupt database and crash": {corrupt: true, crash: true, says: "could not be compared"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := start(t, nil)
			s.fill("t", settings{"retention.ms": "3600000"})
			older := s.Bucket.Clone()
			s.set("t", "retention.ms=-1")
			disk := s.FS.KillCopy()
			s.Shutdown()
			if !c.crash {
				disk = s.FS
			}
			if c.corrupt {
				corruptControl(t, disk)
			}
			var files fsys.FS = disk
			if c.oversized {
				files = oversized{disk}
			}
			report := rebuildInPlace(t, files, older)
			// A corrupt database is the usual reason for this rebuild, which must still succeed.
			got := text(report)
			if !strings.Contains(got, c.says) || strings.Contains(got, "nothing is missing") || report.Whole() != c.corrupt {
				t.Errorf("the report is whole: %t, and should say %q:\n%s", report.Whole(), c.says, got)
			}
			s.open(nil, disk, older)
			s.age(nil)
			s.wantKept("t", true)
		})
	}
}

func TestRebuildInPlaceSuspendsNothingIfTheBucketIsCurrent(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", nil)
	s.set("t", "retention.ms=-1")
	crashed, then := s.FS.KillCopy(), s.Bucket.Clone()
	s.Shutdown()
	corruptControl(t, s.FS) // the claim shows that the bucket has this directory's clean stop
	for _, report := range []rebuild.Report{rebuildInPlace(t, crashed, then), rebuildInPlace(t, s.FS, s.Bucket)} {
		if !strings.Contains(text(report), "nothing is missing") || len(report.Suspended) > 0 {
			t.Error(text(report))
		}
	}
}

func TestTopicWithoutAnEpochFileIsNotCalledDeleted(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("deleted", settings{"strandline.undo.ms": "0"})
	must(t, s.Admin().DeleteTopic(t.Context(), "deleted")) // raises the first epoch of later topics
	s.snapshot()
	older := s.Bucket.Clone()
	s.CreateTopic("later", 1, nil)
	s.write("later")
	dir := broker.PartitionDir(testenv.DataDir, s.owner("later").Identity().ID)
	s.Shutdown()
	histories, err := s.FS.ReadDir(dir)
	must(t, err)
	must(t, s.FS.Remove(dir+"/"+histories[0].Name()+"/leader-epoch-checkpoint"))
	must(t, s.FS.Remove(controlPath))
	report := rebuildInPlace(t, s.FS, older)
	wantDoubt(t, report, rebuild.OutdatedMetadata)
	if strings.Contains(text(report), "its topic was deleted") {
		t.Error(text(report))
	}
}

func TestPurgeOnTheDiskShowsThatTheBucketIsOlder(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", nil)
	older := s.Bucket.Clone()
	must(t, s.tryPurge("t"))
	s.settle()
	s.write("t")
	s.Shutdown()
	must(t, s.FS.Remove(controlPath))
	wantDoubt(t, rebuildInPlace(t, s.FS, older), rebuild.OutdatedMetadata)
}
