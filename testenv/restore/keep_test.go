package restore

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

var objectFirst = settings{"diskless.enable": "true"}

func keeping(files fsys.FS, target remote.Bucket) gateway.RebuildDeps {
	return gateway.RebuildDeps{FS: files, Bucket: target, Promote: true, InPlace: true, KeepDatabase: true}
}

// outcome describes what a report promises.
func outcome(r rebuild.Report) string {
	var b strings.Builder
	for _, p := range r.Partitions {
		fmt.Fprintf(&b, "%s-%d [%d,%d) %v\n", p.Topic, p.Index, p.LogStart, p.LogEnd, p.Gaps)
	}
	fmt.Fprintf(&b, "%+v %v %t", *r.Kept, r.Groups, r.Whole())
	return b.String()
}

// keep promotes a backup with the database's facts and starts the node. The dry run must have the same outcome.
func (s *site) keep(target *memory.Bucket) rebuild.Report {
	s.t.Helper()
	d := keeping(s.FS, target)
	d.DryRun = true
	before, _ := fsys.ReadFile(s.FS, controlFile)
	preview, err := gateway.Rebuild(s.t.Context(), config(forever), d)
	must(s.t, err)
	if after, _ := fsys.ReadFile(s.FS, controlFile); !bytes.Equal(before, after) {
		s.t.Error("the dry run has changed the control database")
	}
	report, err := gateway.Rebuild(s.t.Context(), config(forever), keeping(s.FS, target))
	must(s.t, err)
	if outcome(preview) != outcome(report) {
		s.t.Errorf("the dry run has\n%s, and the promotion\n%s", outcome(preview), outcome(report))
	}
	s.open(forever, s.FS, target)
	return report
}

// backUp takes the first round of a new backup.
func (s *site) backUp() *memory.Bucket {
	s.t.Helper()
	target := memory.New()
	s.settle()
	s.snapshot()
	cleanRound(s.t, s.Bucket.Clone(), target)
	return target
}

// stopConsolidated stops the node once its disk has the records of the object-first topics.
func (s *site) stopConsolidated(topics ...string) {
	s.t.Helper()
	for _, topic := range topics {
		await.True(s.t, "consolidation", func() bool { v := s.owner(topic).View(); return v.LocalLogEnd == v.LogEnd })
	}
	s.Shutdown()
}

// keepOnlyDatabase cuts the power, and removes everything else from the disk.
func (s *site) keepOnlyDatabase() {
	s.t.Helper()
	s.FS, _ = s.PowerCut(1)
	entries, err := s.FS.ReadDir(testenv.DataDir)
	must(s.t, err)
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), gateway.ControlFile) && e.Name() != gateway.StartsFile {
			must(s.t, s.FS.RemoveAll(testenv.DataDir+"/"+e.Name()))
		}
	}
}

func (s *site) evict(topic string) {
	s.t.Helper()
	s.upload(topic)
	s.set(topic, "local.retention.bytes=0")
	await.True(s.t, "the eviction", func() bool {
		s.clean()
		return int(s.owner(topic).View().LocalLogStart) == s.written[topic]
	})
	s.set(topic, "local.retention.bytes=-2")
}

// wantReport checks that the node has the report's partitions, with their log start and log end offsets.
func (s *site) wantReport(r rebuild.Report) {
	s.t.Helper()
	served := 0
	for _, t := range s.Broker().Catalog().Topics() {
		served += len(t.Partitions)
	}
	if served != len(r.Partitions) {
		s.t.Errorf("the node has %d partitions:\n%s", served, text(r))
	}
	for _, p := range r.Partitions {
		o, err := s.Broker().Owner(p.Topic, p.Index)
		must(s.t, err)
		if v := o.View(); v.LogStart != p.LogStart || v.LogEnd != p.LogEnd {
			s.t.Errorf("%s-%d has [%d,%d):\n%s", p.Topic, p.Index, v.LogStart, v.LogEnd, text(r))
		}
	}
}

func (s *site) verify(topic string) {
	s.t.Helper()
	await.Success(s.t, "the verification", func() error {
		return second(s.Admin().Verify(s.t.Context(), topic, 0, client.Verify{}))
	})
}

func (s *site) conditions(code string) (causes []string) {
	s.t.Helper()
	status, err := s.Admin().Status(s.t.Context())
	must(s.t, err)
	for _, c := range status.Conditions {
		if c.Code == code {
			causes = append(causes, c.Cause)
		}
	}
	return causes
}

// changedSinceARound returns a stopped node on which each kind of fact has changed since its backup's round.
func changedSinceARound(t *testing.T) (s *site, target *memory.Bucket, contents map[string][]string) {
	t.Helper()
	s = start(t, forever)
	for _, topic := range []string{"input", "trimmed", "purged", "deleted", "switched"} {
		s.fill(topic, nil)
	}
	s.fill("wal", objectFirst)
	s.write("wal")
	must(t, s.Admin().SetProgress(t.Context(), "input", 0, billing, 1, 1))
	target = s.backUp()

	s.fill("late", nil)
	s.fill("late-wal", objectFirst)
	s.remove("deleted")
	s.purge("purged")
	s.set("switched", "diskless.enable=true")
	s.settle()
	s.upload("wal")
	contents = map[string][]string{}
	for _, topic := range []string{"input", "trimmed", "purged", "switched", "wal", "late", "late-wal"} {
		s.write(topic)
		if topic == "trimmed" {
			s.trimTo(topic, 3)
		}
		contents[topic] = s.contents(topic)
	}
	s.set("input", "strandline.legal.hold=true")
	must(t, second(s.Admin().AddPartitions(t.Context(), "input", client.PartitionCount{Partitions: 2})))
	s.settle()
	must(t, s.Admin().SetProgress(t.Context(), "input", 0, billing, 1, 4))
	s.stopConsolidated("wal", "late-wal", "switched")
	return s, target, contents
}

func TestKeptDatabaseNeedsNoManualStep(t *testing.T) {
	t.Parallel()
	s, target, contents := changedSinceARound(t)
	report := s.keep(target)
	if !report.Whole() || len(report.Suspended) != len(contents) || s.offsetOf("billing") != 4 {
		t.Errorf("the group is at %d:\n%s", s.offsetOf("billing"), text(report))
	}
	if want := []string{"deleted", "purged", "trimmed"}; !slices.Equal(report.Kept.LostTrash, want) {
		t.Errorf("the lost trash is %q, want %q", report.Kept.LostTrash, want)
	}
	s.wantReport(report)
	if input, _ := s.Broker().Catalog().Topic("input"); input.Configs["strandline.legal.hold"] != "true" {
		t.Errorf("the hold is lost: %v", input.Configs)
	}
	for topic, want := range contents {
		s.wantContents(topic, want)
		s.verify(topic)
		s.write(topic)
		s.upload(topic)
		contents[topic] = s.contents(topic)
	}

	// The bucket has become complete again.
	s.snapshot()
	rebuilt, again := s.restore(s.Bucket.Clone(), forever, gateway.RebuildDeps{})
	if !again.Whole() {
		t.Error(text(again))
	}
	for topic, want := range contents {
		rebuilt.wantContents(topic, want)
	}
}

func TestKeptDatabaseSurvivesAnInterruptionAtEveryWrite(t *testing.T) {
	t.Parallel()
	s, target, contents := changedSinceARound(t)
	whole, err := gateway.Rebuild(t.Context(), config(forever), keeping(s.FS.KillCopy(), target.Clone()))
	must(t, err)
	// An interruption within the activation would make the repeat wait for the backup's lease.
	for _, name := range []string{"topics/", "wal/", "cluster/snapshot/", "cluster/change/", "disk"} {
		for n, interrupted := 0, true; interrupted; n++ {
			disk, bucket := s.FS.KillCopy(), target.Clone()
			files := fsys.NewFaulty(disk)
			hits := bucket.Add(memory.Fault{Ops: memory.OpPut, Key: name, Skip: n, Sticky: true, Err: remote.ErrDenied})
			if name == "disk" {
				hits = files.Add(fsys.Fault{Kinds: fsys.OpRename, Skip: n, Sticky: true})
			}
			_, _ = gateway.Rebuild(t.Context(), config(forever), keeping(files, bucket))
			interrupted = hits() > 0
			bucket.Clear()
			report, err := gateway.Rebuild(t.Context(), config(forever), keeping(disk, bucket))
			if err != nil || outcome(report) != outcome(whole) {
				t.Fatalf("after write %d to %s: %v\n%s\nwant\n%s", n, name, err, text(report), text(whole))
			}
			next := &site{t: t}
			next.open(forever, disk, bucket)
			for topic, want := range contents {
				next.wantContents(topic, want)
			}
			next.Shutdown()
		}
	}
}

func TestKeptDatabaseNamesExactlyTheEvictedRecords(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		set  settings
		lost rebuild.Gap
	}{
		"classic":      {nil, rebuild.Gap{Start: 2, End: 6}},
		"object-first": {objectFirst, rebuild.Gap{Start: 4, End: 6}}, // the backup's WAL has offset 2
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := start(t, forever)
			s.fill("input", c.set)
			s.write("input")
			must(t, s.Admin().SetProgress(t.Context(), "input", 0, billing, 1, 1))
			target := s.backUp()
			s.write("input")
			s.evict("input")
			s.write("input")
			must(t, s.Admin().SetProgress(t.Context(), "input", 0, billing, 1, 7))
			want := slices.Delete(s.contents("input"), int(c.lost.Start), int(c.lost.End))
			s.stopConsolidated("input")

			report := s.keep(target)
			if !slices.Equal(report.Partitions[0].Gaps, []rebuild.Gap{c.lost}) || report.Whole() ||
				!slices.Equal(report.Kept.Groups, []string{"billing"}) || s.offsetOf("billing") != 1 {
				t.Fatalf("the group is at %d:\n%s", s.offsetOf("billing"), text(report))
			}
			s.wantReport(report)
			if !s.serves(record{"input", c.lost.Start - 2}) || !s.serves(record{"input", 6}) {
				t.Error("a record beside the gap is not served")
			}
			s.verify("input")
			must(t, s.Admin().Reopen(t.Context(), "input", 0, true))
			s.wantContents("input", want)
		})
	}
}

func TestKeptDatabaseAssignsNoOffsetAgain(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		set      settings
		uploaded bool
	}{
		"classic":                {nil, true},
		"object-first":           {objectFirst, true},
		"object-first, only WAL": {objectFirst, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := start(t, forever)
			s.fill("t", c.set)
			want, target := s.contents("t"), s.backUp()
			s.write("t")
			if c.uploaded {
				s.upload("t")
			}
			s.keepOnlyDatabase()
			report := s.keep(target)
			if p := report.Partitions[0]; !slices.Equal(p.Gaps, []rebuild.Gap{{Start: 2, End: 4}}) || p.LogEnd != 4 {
				t.Error(text(report))
			}
			await.Success(t, "the advice", func() error {
				_, _ = s.Admin().Verify(t.Context(), "t", 0, client.Verify{}) // fails while the partition is offline
				return s.Admin().Reopen(t.Context(), "t", 0, true)
			})
			s.write("t")
			if got := s.contents("t"); len(got) != 4 || !slices.Equal(got[:2], want) || !strings.HasPrefix(got[2], "4 ") {
				t.Errorf("the topic has %q", got)
			}
		})
	}
}

func TestKeptDatabaseLeavesNoGroupBeyondALostLog(t *testing.T) {
	t.Parallel()
	s := start(t, forever)
	s.fill("input", nil)
	s.write("input")
	must(t, s.Admin().SetProgress(t.Context(), "input", 0, billing, 1, 4))
	target := s.backUp()
	s.keepOnlyDatabase()
	if report := s.keep(target); s.offsetOf("billing") != 2 || len(report.Offsets) != 1 {
		t.Errorf("the group is at %d:\n%s", s.offsetOf("billing"), text(report))
	}
}

func TestKeptDatabaseServesACompactedTopic(t *testing.T) {
	t.Parallel()
	s := start(t, forever)
	s.CreateTopic("t", 1, settings{"cleanup.policy": "compact"})
	// The backup's segment is larger than the compacted one that replaces it on disk.
	large := client.Record{Key: []byte("k"), Value: make([]byte, 4096)}
	must(t, second(s.Admin().ProduceTo(t.Context(), "t", 0, large)))
	s.upload("t")
	target := s.backUp()
	for range 3 {
		s.write("t")
		s.upload("t")
	}
	must(t, second(s.Admin().Compact(t.Context(), "t", 0)))
	s.write("t")
	want := s.contents("t")
	s.Shutdown()
	report := s.keep(target)
	if !slices.Equal(report.Kept.Compacted, []string{"t"}) || !report.Whole() {
		t.Error(text(report))
	}
	must(t, second(s.Broker().Owner("t", 0)))
	got := s.contents("t")
	for _, r := range want {
		if !slices.Contains(got, r) {
			t.Errorf("%q is not in %q", r, got)
		}
	}
	s.upload("t")
	s.snapshot()
	rebuilt, _ := s.restore(target.Clone(), forever, gateway.RebuildDeps{})
	if got := rebuilt.contents("t"); !slices.Equal(got[max(0, len(got)-len(want)):], want) {
		t.Errorf("the bucket has %q, want %q", got, want)
	}
}

func TestKeptDatabaseShowsRevertedErasuresUntilTheyAreSettled(t *testing.T) {
	t.Parallel()
	s := start(t, forever)
	s.fill("t", nil)
	s.write("t")
	s.upload("t")
	s.write("t")
	s.trimTo("t", 2)
	covered := s.erase(record{"t", 4})
	target := s.backUp()
	reverted := s.erase(record{"t", 2})
	s.Shutdown()
	report := s.keep(target)
	if !slices.Equal(report.Kept.Erasures, []string{reverted}) || strings.Contains(text(report), covered) {
		t.Errorf("want %s but not %s in:\n%s", reverted, covered, text(report))
	}
	if got := s.conditions("erase-reverted"); len(got) != 1 || !strings.Contains(got[0], reverted) {
		t.Errorf("the status has %q", got)
	}
	undo := client.NewRestore{Topic: "t", As: "copy"}
	s.refuses(undo, "--settle "+reverted)
	s.erase(record{"t", 2})
	wantError(t, s.Admin().SettleErase(t.Context(), covered), "no recovery has reverted")
	must(t, s.Admin().SettleErase(t.Context(), reverted))
	if got := s.conditions("erase-reverted"); len(got) > 0 || recordsIn(s.Bucket)[record{"t", 2}] {
		t.Errorf("the status has %q, and the bucket %v", got, recordsIn(s.Bucket))
	}
	s.undo(undo)
}

func TestKeptDatabaseRestartsARunningErasure(t *testing.T) {
	t.Parallel()
	s, erased := start(t, forever), record{"t", 0}
	s.fill("t", nil)
	rewrite := make(chan struct{})
	s.Bucket.Add(memory.Fault{Ops: memory.OpDelete, Key: "erase/", Sticky: true, Err: remote.ErrDenied})
	s.Bucket.Add(memory.Fault{Ops: memory.OpPut, Key: remote.TopicsPrefix, Sticky: true, Hold: rewrite})
	e, err := s.Admin().StartErase(t.Context(), "t", strings.NewReader(erased.String()), client.EraseOptions{})
	must(t, err)
	target := s.backUp()
	close(rewrite)
	state := func() string {
		all, err := s.Admin().Erases(t.Context(), "t")
		must(t, err)
		return all[0].State
	}
	await.True(t, "the rewrite", func() bool { s.clean(); return state() == client.EraseFinishing })
	s.Shutdown()
	if report := s.keep(target); !slices.Equal(report.Kept.Erasures, []string{e.ID}) {
		t.Error(text(report))
	}
	await.True(t, "the erasure", func() bool { return state() == client.EraseComplete })
	if got := s.conditions("erase-reverted"); len(got) > 0 || recordsIn(target)[erased] || s.serves(erased) {
		t.Errorf("the status has %q, and the bucket %v", got, recordsIn(target))
	}
}

func TestKeptDatabaseContinuesABucketThatWasRolledBack(t *testing.T) {
	t.Parallel()
	s := start(t, forever)
	s.fill("t", nil)
	older := s.Bucket.Clone()
	s.fill("late", objectFirst)
	want := s.contents("late")
	s.stopConsolidated("late")
	s.wantReport(s.keep(older))
	s.wantContents("late", want)
}

func TestUnusableDatabaseIsNotKept(t *testing.T) {
	t.Parallel()
	s, target := afterARound(t, nil)
	s.Shutdown()
	outdated := s.FS.KillCopy()
	s.open(forever, s.FS, s.Bucket)
	s.set("input", "retention.bytes=-1")
	s.Shutdown()
	cleanRound(t, s.Bucket.Clone(), target)
	missing, keys := s.FS.KillCopy(), target.Keys("")
	must(t, missing.Remove(controlFile))
	for want, d := range map[string]gateway.RebuildDeps{
		"older than the backup": keeping(outdated, target),
		gateway.ControlFile:     keeping(missing, target),
	} {
		_, err := gateway.Rebuild(t.Context(), config(forever), d)
		wantError(t, err, want)
		if tiers.KindOf(err) != tiers.Conflict || !slices.Equal(target.Keys(""), keys) {
			t.Errorf("the refusal has another kind, or has changed the backup: %v", err)
		}
	}
}

func TestKeptDatabaseServesNoHistoryThatItsUploadsDiscarded(t *testing.T) {
	t.Parallel()
	s := start(t, forever)
	s.fill("t", nil)
	disk, bucket := s.FS.KillCopy(), s.Bucket.Clone()
	s.write("t")
	s.upload("t")
	target := s.backUp()
	s.Shutdown()

	// A later leader continues at offset 2, as after an unclean election.
	s.open(forever, disk, bucket)
	s.written["t"] = 2
	for range 2 {
		s.write("t")
		s.evict("t")
		s.snapshot()
	}
	s.write("t")
	want := slices.Delete(s.contents("t"), 2, 6)
	s.Shutdown()

	for _, repeated := range []bool{false, true} {
		next, bucket := &site{t: t}, target.Clone()
		files := s.FS.KillCopy()
		// A single node has no elections, so the operator must first allow the two histories to be combined.
		_, err := gateway.Rebuild(t.Context(), config(forever), keeping(files, bucket))
		if tiers.KindOf(err) != tiers.Conflict || !strings.Contains(err.Error(), "claim-history") {
			t.Fatalf("the diverged directory is not refused: %v", err)
		}
		must(t, files.Remove(config(forever).DataDir+"/claim-history"))
		report, err := gateway.Rebuild(t.Context(), config(forever), keeping(files, bucket))
		must(t, err)
		if repeated {
			report, err = gateway.Rebuild(t.Context(), config(forever), keeping(files, bucket))
			must(t, err)
		}
		if !slices.Equal(report.Partitions[0].Gaps, []rebuild.Gap{{Start: 2, End: 6}}) {
			t.Error(text(report))
		}
		next.open(forever, files, bucket)
		next.wantReport(report)
		if next.serves(record{"t", 2}) || !next.serves(record{"t", 0}) || !next.serves(record{"t", 6}) {
			t.Error("the discarded record is served, or one beside the gap is not")
		}
		if !strings.Contains(text(report), "`strandline verify`, and then `strandline topic reopen t/0 --accept-loss`") {
			t.Error(text(report))
		}
		next.verify("t")
		must(t, next.Admin().Reopen(t.Context(), "t", 0, true))
		next.wantContents("t", want)
	}
}

func TestRebuildInPlaceNoticesARollbackToAPromotion(t *testing.T) {
	t.Parallel()
	s, target := afterARound(t, nil)
	s.Shutdown()
	must(t, second(gateway.Rebuild(t.Context(), config(forever), keeping(s.FS, target))))
	older := target.Clone()
	s.open(forever, s.FS, target)
	s.set("input", "strandline.legal.hold=true")
	s.snapshot()
	s.Shutdown()
	deps := gateway.RebuildDeps{FS: s.FS, Bucket: older, InPlace: true}
	report, err := gateway.Rebuild(t.Context(), config(forever), deps)
	must(t, err)
	if report.Kept != nil || !strings.Contains(text(report), "older than the previous control database") {
		t.Error(text(report))
	}
}

func TestKeptDatabaseTakesNoLaterTopicForDeleted(t *testing.T) {
	t.Parallel()
	s, target := afterARound(t, nil)
	s.Shutdown()
	outdated, err := fsys.ReadFile(s.FS, controlFile)
	must(t, err)
	s.open(forever, s.FS, s.Bucket)
	s.fill("late", nil)
	s.Shutdown()
	must(t, fsys.WriteFileAtomic(s.FS, controlFile, outdated, 0o600))
	report, err := gateway.Rebuild(t.Context(), config(forever), keeping(s.FS, target))
	must(t, err)
	for _, want := range []string{"will not be served", "may be the only copy"} {
		if !strings.Contains(text(report), want) {
			t.Errorf("want %q in:\n%s", want, text(report))
		}
	}
}
