package restore

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/dir"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func wantDoubt(t *testing.T, report rebuild.Report, kind rebuild.DoubtKind) {
	t.Helper()
	if report.Whole() || !slices.ContainsFunc(report.Doubts, func(d rebuild.Doubt) bool { return d.Kind == kind }) {
		t.Errorf("the report lacks %s:\n%s", kind, text(report))
	}
}

func wantError(t *testing.T, err error, part string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) {
		t.Fatalf("got %v, want an error with %q", err, part)
	}
}

func TestTopicThatTheMetadataLacksIsRestored(t *testing.T) {
	t.Parallel()
	replicated := map[string]rebuild.DoubtKind{"": rebuild.IgnoredWrites, "topics/": rebuild.OutdatedMetadata}
	for prefix, kind := range replicated {
		s := start(t, nil)
		b := s.Bucket.Clone()
		drill, _ := s.restore(b, nil, gateway.RebuildDeps{})
		drill.CreateTopic("drill", 1, nil) // takes the revision that the original uses next
		drill.Shutdown()
		s.fill("late", keepAll)
		transfer(t, b, s.Bucket, s.Bucket.Keys(prefix)...)
		s, report := s.restore(b, nil, gateway.RebuildDeps{})
		wantDoubt(t, report, kind)
		s.age(nil)
		s.wantKept("late", true)
	}
}

func TestUploadsLongAfterTheSnapshotShowThatItIsOutdated(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", nil)
	s.ahead.Add(int64(20 * time.Minute))
	s.write("t")
	s.upload("t")
	_, report := s.restore(s.Bucket.Clone(), nil, gateway.RebuildDeps{})
	wantDoubt(t, report, rebuild.OutdatedMetadata)
}

type confirmer func() error

func (c confirmer) ConfirmRebuild(rebuild.Report) error { return c() }

func TestRefusalWritesNothingOrSaysThatItFenced(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.CreateTopic("t", 1, settings{"diskless.enable": "true"})
	s.write("t")
	attempt := func(b *memory.Bucket, confirm confirmer, want string, writes bool) {
		t.Helper()
		_, err := gateway.Rebuild(t.Context(), config(nil), gateway.RebuildDeps{FS: mem.New(), Bucket: b, Confirm: confirm})
		wantError(t, err, want)
		if puts := b.Calls(memory.OpPut, ""); (len(puts) > 0) != writes {
			t.Errorf("%q came with the writes %v", want, puts)
		}
	}
	b := s.Bucket.Clone()
	attempt(b, func() error { return errors.New("declined") }, "declined", false)
	loseWAL := func() error { return b.Delete(t.Context(), b.Keys("wal/data/")...) }
	attempt(b, loseWAL, "fenced any node", true)
	b = s.Bucket.Clone()
	must(t, loseWAL())
	attempt(b, loseWAL, "nothing was changed", false)
}

func TestSecondPassReadsOnlyNewSegments(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("listed", nil)
	s.snapshot()
	s.fill("adopted", nil)
	b := s.Bucket.Clone()
	meanwhile := confirmer(func() error {
		s.fill("late", nil)
		transfer(t, b, s.Bucket, s.Bucket.Keys("")...)
		return nil
	})
	report, err := gateway.Rebuild(t.Context(), config(nil),
		gateway.RebuildDeps{FS: mem.New(), Bucket: b, Confirm: meanwhile})
	must(t, err)
	if reads := b.Calls(memory.OpGet, "topics/"); len(reads) != 3 || !strings.Contains(text(report), "3 segments") {
		t.Errorf("%v\n%s", reads, text(report))
	}
}

func TestAdviceAfterAnAccidentalRebuildWorks(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.CreateTopic("classic", 1, nil)
	s.CreateTopic("object-first", 1, settings{"diskless.enable": "true"})
	s.write("classic")
	s.write("object-first")
	disk, b := s.PowerCut(1)
	_, err := gateway.Rebuild(t.Context(), config(nil), gateway.RebuildDeps{FS: mem.New(), Bucket: b})
	must(t, err)
	_, err = testenv.Open(t, config(nil), disk, b)
	wantError(t, err, "`strandline rebuild --in-place --take-over`")
	_, err = gateway.Rebuild(t.Context(), config(nil),
		gateway.RebuildDeps{FS: disk, Bucket: b, InPlace: true, TakeOver: true})
	must(t, err)
	s.open(nil, disk, b)
	if !s.serves(record{"classic", 0}) || !s.serves(record{"object-first", 0}) {
		t.Error("a record was lost")
	}
}

func filesIn(t *testing.T, root string) (names []string) {
	t.Helper()
	must(t, filepath.WalkDir(root, func(name string, _ os.DirEntry, err error) error {
		names = append(names, name)
		return err
	}))
	return names
}

func TestFilesOfAnotherKindOfBucketAreRecognized(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", nil)
	s.Shutdown()
	for _, under := range []string{"", "objects"} {
		root, c := t.TempDir(), config(nil)
		for _, key := range s.Bucket.Keys("") {
			content, _ := s.Bucket.Bytes(key)
			name := filepath.Join(root, under, key)
			must(t, errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, content, 0o600)))
		}
		before := filesIn(t, root)
		c.Bucket = "dir:" + root
		_, err := gateway.Rebuild(t.Context(), c, gateway.RebuildDeps{FS: mem.New()})
		wantError(t, err, "downloaded from S3")
		if after := filesIn(t, root); !slices.Equal(before, after) {
			t.Errorf("the backup changed from %v to %v", before, after)
		}
	}

	root := t.TempDir()
	directory, err := dir.Open(fsys.OS{}, root, dir.Options{})
	must(t, err)
	claim, _ := s.Bucket.Bytes("cluster/claim")
	_, err = directory.Put(t.Context(), "cluster/claim", remote.BytesBody(claim), remote.PutOptions{})
	must(t, err)
	claim, err = os.ReadFile(root + "/objects/cluster/claim")
	must(t, err)
	_, err = s.Bucket.Put(t.Context(), "cluster/claim", remote.BytesBody(claim), remote.PutOptions{})
	must(t, err)
	_, err = gateway.Rebuild(t.Context(), config(nil), gateway.RebuildDeps{FS: mem.New(), Bucket: s.Bucket})
	wantError(t, err, "uploaded file of a dir: bucket")
}

func TestWALObjectOutlivesTheMissingSegmentThatReplacedIt(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.CreateTopic("t", 1, settings{"diskless.enable": "true"})
	s.write("t")
	early := s.Bucket.Clone()
	await.True(t, "the pruning of the WAL", func() bool {
		s.upload("t")
		s.write("t") // publishes the earlier entries
		report, err := gateway.Rebuild(t.Context(), config(nil),
			gateway.RebuildDeps{FS: mem.New(), Bucket: s.Bucket.Clone(), DryRun: true})
		return err == nil && report.Partitions[0].Seal.WALStart > 0
	})
	b := s.Bucket.Clone()
	must(t, b.Delete(t.Context(), b.Keys("topics/")...))
	transfer(t, b, early, early.Keys("wal/data/")...)
	s, _ = s.restore(b, nil, gateway.RebuildDeps{AcceptLoss: true})
	s.write("t")
	s.age(nil)
	if !recordsIn(b)[record{"t", 0}] {
		t.Error("the only copy of the record was deleted")
	}
}
