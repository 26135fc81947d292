package restore

import (
	"bytes"
	"io/fs"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

const controlFile = testenv.DataDir + "/" + gateway.ControlFile

// afterARound returns a node whose group has processed more input since its backup's round, and that backup.
func afterARound(t *testing.T, results settings) (*site, *memory.Bucket) {
	t.Helper()
	s, target := start(t, forever), memory.New()
	s.fill("input", nil)
	s.fill("results", results)
	s.CreateTopic("unused", 1, nil) // an empty log is intact
	s.settle()
	must(t, s.Admin().SetProgress(t.Context(), "input", 0, billing, 1, 1))
	s.snapshot()
	cleanRound(t, s.Bucket.Clone(), target)
	s.write("input")
	s.write("results")
	must(t, s.Admin().SetProgress(t.Context(), "input", 0, billing, 1, 4))
	must(t, s.Admin().SetProgress(t.Context(), "input", 0, client.Reader{Group: "late"}, 1, 3))
	return s, target
}

// promoteInPlace returns the report, after it has checked that a dry run has the same notes and changes nothing.
func (s *site) promoteInPlace(target *memory.Bucket) string {
	s.t.Helper()
	d := gateway.RebuildDeps{FS: s.FS, Bucket: target, Promote: true, InPlace: true, DryRun: true}
	before, _ := fsys.ReadFile(s.FS, controlFile)
	preview, err := gateway.Rebuild(s.t.Context(), config(forever), d)
	must(s.t, err)
	if after, _ := fsys.ReadFile(s.FS, controlFile); !bytes.Equal(before, after) {
		s.t.Error("the dry run has changed the control database")
	}
	d.DryRun = false
	report, err := gateway.Rebuild(s.t.Context(), config(forever), d)
	must(s.t, err)
	for _, note := range preview.Notes {
		if !strings.Contains(text(report), note) {
			s.t.Errorf("only the dry run has the note %q", note)
		}
	}
	s.open(forever, s.FS, target)
	return text(report)
}

func (s *site) dirOf(topic string) string {
	row, _ := s.Broker().Catalog().Topic(topic)
	return broker.PartitionDir(testenv.DataDir, tiers.PartitionID{Topic: row.ID})
}

func (s *site) offsetOf(group string) int64 {
	s.t.Helper()
	p, err := s.Admin().Progress(s.t.Context(), "input", 0, client.Reader{Group: group})
	must(s.t, err)
	if p.Stored == nil {
		return -1
	}
	return *p.Stored
}

func TestPromotionInPlaceNamesTheCompactedTopics(t *testing.T) {
	t.Parallel()
	for _, withDatabase := range []bool{true, false} {
		s, target := afterARound(t, settings{"cleanup.policy": "compact"})
		s.Shutdown()
		if !withDatabase {
			must(t, s.FS.Remove(controlFile))
		}
		report := s.promoteInPlace(target)
		if !strings.Contains(report, "can return in these compacted topics, even at a later compaction: results\n") {
			t.Error(report)
		}
	}
}

func TestPromotionInPlaceKeepsOffsetsOnlyWithAllRecords(t *testing.T) {
	t.Parallel()
	const named, unused = "can process records again: billing, late", "database was not used"
	stop := (*site).Shutdown
	for name, c := range map[string]struct {
		results       settings
		then          func(*site)
		billing, late int64
		text          string
	}{
		"the newest records are on disk": {nil, stop, 4, 3, "offsets are from the surviving control database"},
		"the node has crashed": {nil, func(s *site) {
			disk, _ := s.PowerCut(1)
			s.FS = disk
		}, 4, 3, "offsets are from the surviving control database"},
		"uploaded results are still on disk": {nil, func(s *site) { s.upload("results"); stop(s) }, 4, 3, ""},
		"uploaded results have left the disk": {settings{"local.retention.bytes": "0"}, func(s *site) {
			s.upload("results")
			await.True(s.t, "the eviction", func() bool { s.clean(); return s.owner("results").View().LocalLogStart == 4 })
			stop(s)
		}, 1, 0, named},
		"the directory of the results is missing": {nil, func(s *site) {
			dir := s.dirOf("results")
			s.FS, _ = s.PowerCut(1)
			must(s.t, s.FS.RemoveAll(dir))
		}, 1, 0, named},
		"a segment of the results is missing": {nil, func(s *site) {
			dir := s.dirOf("results")
			must(s.t, s.Admin().Roll(s.t.Context(), "results", 0))
			s.write("results")
			stop(s)
			histories, err := s.FS.ReadDir(dir)
			must(s.t, err)
			i := slices.IndexFunc(histories, fs.DirEntry.IsDir)
			must(s.t, s.FS.Remove(dir+"/"+histories[i].Name()+"/00000000000000000002.log"))
		}, 1, 0, named},
		"the results were deleted":    {nil, func(s *site) { s.remove("results"); stop(s) }, 1, 0, named},
		"the results were in the WAL": {settings{"diskless.enable": "true"}, stop, 1, 0, named},
		"a topic is new":              {nil, func(s *site) { s.fill("more", nil); stop(s) }, 1, 0, named},
		"the database is missing": {nil, func(s *site) {
			stop(s)
			must(s.t, s.FS.Remove(controlFile))
		}, 1, -1, unused},
		"the database is corrupt": {nil, func(s *site) {
			stop(s)
			must(s.t, fsys.WriteFileAtomic(s.FS, controlFile, bytes.Repeat([]byte("x"), 8192), 0o600))
		}, 1, -1, unused},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, target := afterARound(t, c.results)
			c.then(s)
			report := s.promoteInPlace(target)
			billing, late := s.offsetOf("billing"), s.offsetOf("late")
			if billing != c.billing || late != c.late || !strings.Contains(report, c.text) {
				t.Errorf("the groups are at %d and %d, want %d and %d, and %q in:\n%s",
					billing, late, c.billing, c.late, c.text, report)
			}
		})
	}
}

func TestPromotionInPlaceIgnoresADatabaseFromBeforeTheRound(t *testing.T) {
	t.Parallel()
	s, target := afterARound(t, nil)
	s.Shutdown()
	outdated, err := fsys.ReadFile(s.FS, controlFile)
	must(t, err)
	s.open(forever, s.FS, s.Bucket)
	must(t, s.Admin().SetProgress(t.Context(), "input", 0, billing, 1, 2))
	s.Shutdown()
	cleanRound(t, s.Bucket.Clone(), target)
	must(t, fsys.WriteFileAtomic(s.FS, controlFile, outdated, 0o600))
	if report := s.promoteInPlace(target); s.offsetOf("billing") != 2 || !strings.Contains(report, "older than") {
		t.Errorf("the group is at %d:\n%s", s.offsetOf("billing"), report)
	}
}

func TestPromotionInPlaceNamesTheTopicsThatNeedAttention(t *testing.T) {
	t.Parallel()
	s, target := afterARound(t, settings{"diskless.enable": "true"})
	s.fill("more", nil)
	s.Shutdown()
	report := s.promoteInPlace(target)
	for _, want := range []string{"topic more is missing", "recover`, which keeps the records on disk: results\n"} {
		if !strings.Contains(report, want) || strings.Contains(report, "topic input is missing") {
			t.Errorf("want %q, and no other missing topic, in:\n%s", want, report)
		}
	}
}

func TestPromotionInPlaceNamesTheEraseRequestsThatItReverts(t *testing.T) {
	t.Parallel()
	s, target := afterARound(t, nil)
	erase := func(key string) string {
		e, err := s.Admin().StartErase(t.Context(), "input", strings.NewReader(key), client.EraseOptions{})
		must(t, err)
		await.True(t, "the erasure", func() bool {
			all, err := s.Admin().Erasures(t.Context())
			return err == nil && !slices.ContainsFunc(all, func(e client.Erase) bool { return e.State != client.EraseComplete })
		})
		return e.ID
	}
	covered := erase("k")
	cleanRound(t, s.Bucket.Clone(), target)
	reverted := erase(record{"input", 0}.String())
	s.Shutdown()
	report := s.promoteInPlace(target)
	if !strings.Contains(report, "repeat erase request "+reverted+" of topic input") || strings.Contains(report, covered) {
		t.Errorf("want %s but not %s in:\n%s", reverted, covered, report)
	}
}

func TestPromotionInPlaceNamesLaterPartitionsAndKeepsTheirDirectories(t *testing.T) {
	t.Parallel()
	s, target := afterARound(t, nil)
	must(t, second(s.Admin().AddPartitions(t.Context(), "input", client.PartitionCount{Partitions: 2})))
	s.settle()
	must(t, second(s.Admin().ProduceTo(t.Context(), "input", 1, client.Record{Value: []byte("late")})))
	topic, _ := s.Broker().Catalog().Topic("input")
	s.Shutdown()
	report := s.promoteInPlace(target)
	for _, want := range []string{"topic input has 1 of its 2 partitions", "renamed directory " + topic.ID.Hex() + "-1 "} {
		if !strings.Contains(report, want) {
			t.Errorf("want %q in:\n%s", want, report)
		}
	}
}

func TestRebuildInPlaceDoubtsMetadataThatIsOlderThanTheDisk(t *testing.T) {
	for _, added := range []string{"partition", "topic", "setting"} {
		t.Run(added, func(t *testing.T) {
			t.Parallel()
			s := start(t, nil)
			s.fill("input", nil)
			older := s.Bucket.Clone()
			switch added {
			case "setting":
				s.set("input", "retention.ms=-1")
			case "topic":
				s.fill("later", nil)
			default:
				must(t, second(s.Admin().AddPartitions(t.Context(), "input", client.PartitionCount{Partitions: 2})))
			}
			s.settle()
			s.Shutdown()
			advice := map[bool]string{true: "serve --take-over", false: "must be repeated"}
			if added != "setting" { // the directories are evidence enough
				must(t, s.FS.Remove(s.Config.DataDir+"/"+gateway.ControlFile))
				advice = map[bool]string{true: "will not be served", false: "keep the directory"}
			}
			for _, dryRun := range []bool{true, false} {
				deps := gateway.RebuildDeps{InPlace: true, DryRun: dryRun, FS: s.FS, Bucket: older}
				report, err := gateway.Rebuild(t.Context(), config(nil), deps)
				must(t, err)
				advised := strings.Contains(text(report), advice[dryRun])
				if !advised || report.Whole() || len(report.Suspended) != 1 {
					t.Errorf("dry run %t: %s", dryRun, text(report))
				}
			}
		})
	}
}

// The node has crashed before its next snapshot, so only the upload shows that the bucket was rolled back.
func TestRebuildInPlaceDoubtsABucketWithoutTheLastUpload(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("input", nil)
	older := s.Bucket.Clone()
	s.write("input")
	s.upload("input")
	deps := gateway.RebuildDeps{InPlace: true, FS: s.FS.KillCopy(), Bucket: older}
	report, err := gateway.Rebuild(t.Context(), config(nil), deps)
	must(t, err)
	if report.Whole() || len(report.Suspended) != 1 {
		t.Error(text(report))
	}
}
