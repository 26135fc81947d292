package restore

import (
	"errors"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func (s *site) owner(topic string) *partition.Owner {
	s.t.Helper()
	o, err := s.Broker().Owner(topic, 0)
	must(s.t, err)
	return o
}

// aheadOfBackup returns a node whose active segment of "of" ends after the WAL of its restored bucket.
func aheadOfBackup(t *testing.T) *site {
	t.Helper()
	s := start(t, nil)
	s.fill("of", settings{"diskless.enable": "true"})
	s.write("of")
	s.snapshot()
	backup := s.Bucket.Clone()
	s.write("of")
	await.True(t, "consolidation", func() bool { return s.owner("of").View().LocalLogEnd == 6 })
	s.Shutdown()
	must(t, s.FS.Remove(testenv.DataDir+"/"+gateway.ControlFile))
	_, err := gateway.Rebuild(t.Context(), config(nil), gateway.RebuildDeps{FS: s.FS, Bucket: backup, InPlace: true})
	must(t, err)
	s.open(nil, s.FS, backup)
	return s
}

func (s *site) wantRebuildable(topic string) {
	s.t.Helper()
	rebuilt, report := s.restore(s.Bucket.Clone(), nil, gateway.RebuildDeps{})
	for offset := 0; offset < s.written[topic]; offset += 2 {
		if r := (record{topic, tiers.Offset(offset)}); !rebuilt.serves(r) {
			s.t.Fatalf("%v is lost:\n%s", r, text(report))
		}
	}
}

func (s *site) awaitUploaded(topic string, end tiers.Offset) {
	s.t.Helper()
	await.True(s.t, "the upload", func() bool { return s.owner(topic).Uploaded(0, end) })
	if d := s.owner(topic).DiskOnly(); d.Bytes != 0 {
		s.t.Errorf("%d bytes still count as disk-only", d.Bytes)
	}
}

func TestStrandedRecordsAreUploadedAtOnce(t *testing.T) {
	t.Parallel()
	s := aheadOfBackup(t)
	must(t, s.Admin().Reopen(t.Context(), "of", 0, true))
	s.write("of")
	s.awaitUploaded("of", 6)
	s.wantRebuildable("of")
}

func TestStrandedRecordsAreReportedUntilUploaded(t *testing.T) {
	t.Parallel()
	verify := func(s *site) error {
		_, err := s.Admin().Verify(s.t.Context(), "of", 0, client.Verify{Deep: true})
		return err
	}
	for name, upload := range map[string]func(*site){
		"verify": func(s *site) { s.Bucket.Clear(); must(s.t, verify(s)) },
		"stop":   func(s *site) { s.Bucket.Clear(); s.Broker().UploadDiskOnly(s.t.Context()) },
		"restart": func(s *site) {
			disk, b := s.PowerCut(1)
			s.open(nil, disk, b)
			s.awaitUploaded("of", 6)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := aheadOfBackup(t)
			s.Bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "topics/", Sticky: true, Err: errors.New("refused")})
			must(t, s.Admin().Reopen(t.Context(), "of", 0, true))
			s.write("of")
			if tiered, _ := s.Broker().DiskOnly(); tiered.Bytes == 0 {
				t.Error("nothing counts as disk-only")
			}
			wantError(t, verify(s), "offsets [2,6) are only on disk")
			upload(s)
			s.wantRebuildable("of")
		})
	}
}

func TestSegmentAfterAGapShowsThatCommitsAreLost(t *testing.T) {
	t.Parallel()
	s := start(t, forever)
	s.fill("t", settings{"diskless.enable": "true"})
	s.write("t")
	b := s.Bucket.Clone()
	s.write("t")
	s.upload("t")
	earlier := s.Bucket.Keys("topics/")
	s.write("t")
	s.upload("t")
	last := slices.DeleteFunc(s.Bucket.Keys("topics/"), func(key string) bool { return slices.Contains(earlier, key) })
	transfer(t, b, s.Bucket, last...)

	_, err := gateway.Rebuild(t.Context(), config(forever), gateway.RebuildDeps{FS: mem.New(), Bucket: b})
	wantError(t, err, "--accept-loss")
	restored, report := s.restore(b, forever, gateway.RebuildDeps{AcceptLoss: true})
	restored.age(forever)
	if p := report.Partitions[0]; len(p.Gaps) != 1 || p.Gaps[0].Start != 4 || p.LogEnd < 8 {
		t.Errorf("want a gap from offset 4, and no offset assigned again:\n%s", text(report))
	}
	if !restored.serves(record{"t", 0}) || !restored.serves(record{"t", 2}) || !recordsIn(b)[record{"t", 6}] {
		t.Errorf("want the records before the gap served, and the later ones kept:\n%s", text(report))
	}
}
