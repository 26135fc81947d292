package gateway

import (
	"errors"
	"fmt"
	"testing"

	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/partition"
)

func (s *site) set(name, value string) {
	s.t.Helper()
	s.must(s.api.AlterConfigs(s.t.Context(), "orders", map[string]*string{name: &value}))
}

func (s *site) restart() {
	stopNode(s.t, s.Node)
	s.start()
}

func (s *site) segmentPath(base int) string {
	return fmt.Sprintf("%s/%020d.log", s.segmentDir(), base)
}

func (s *site) removeSegment(base int) { s.must(s.disk.Remove(s.segmentPath(base))) }

// backlog returns a stopped site with four closed segments, of which the first few are uploaded.
// Uploads are paused.
func backlog(t *testing.T, uploaded int) *site {
	t.Helper()
	s := newSite(t)
	s.upload(uploaded)
	s.set("remote.log.copy.disable", "true")
	for i := uploaded; i < 4; i++ {
		s.write(10*i, 10*i+10)
		s.must(s.api.Roll(t.Context(), "orders", 0))
	}
	stopNode(t, s.Node)
	return s
}

// evictPastGap waits until only the active segment, which starts at end, is on disk.
func (s *site) evictPastGap(end int) {
	s.t.Helper()
	s.set("local.retention.bytes", "0")
	await.True(s.t, "eviction", func() bool {
		o := mustOwner(s.t, s.Node)
		_, _ = o.CopyAll(s.t.Context()), o.Retain(s.t.Context()) // both report the gap, and end the backoff
		return o.View().LocalLogStart == tiers.Offset(end)
	})
}

var localLosses = map[string]struct {
	uploaded  int
	corrupt   func(*site)
	from, end int
}{
	"removed":                 {0, func(s *site) { s.removeSegment(10) }, 10, 20},
	"removed after an upload": {1, func(s *site) { s.removeSegment(10) }, 10, 20},
	"emptied":                 {1, func(s *site) { s.editSegment(10, func(f fsys.File, _ int64) error { return f.Truncate(0) }) }, 10, 20},
	"truncated":               {1, func(s *site) { s.editSegment(10, func(f fsys.File, n int64) error { return f.Truncate(n / 2) }) }, 15, 20},
	"corrupt":                 {1, func(s *site) { s.corruptSegment(10) }, 10, 15},
	"corrupt without checkpoints": {0, func(s *site) {
		s.corruptSegment(10)
		s.must(errors.Join(s.disk.Remove("/data/clean-shutdown"), s.disk.Remove("/data/recovery-point-offset-checkpoint")))
	}, 10, 15},
}

func TestLocalLossBeforeUpload(t *testing.T) {
	for name, tc := range localLosses {
		for then, step := range map[string]func(*site){
			"uploaded around": func(s *site) {
				for range 5 { // each call waits for a failed upload, and the corrupt segment is retried last
					_ = mustOwner(s.t, s.Node).CopyAll(s.t.Context())
				}
			},
			"evicted": func(s *site) {
				s.evictPastGap(40)
				_, first := s.disk.Stat(s.segmentPath(0) + ".damaged")
				if _, second := s.disk.Stat(s.segmentPath(10) + ".damaged"); first != nil && second != nil {
					s.t.Error("the damaged file was deleted")
				}
			},
			"rebuilt":              func(s *site) { s.evictPastGap(40); s.rebuild(false) },
			"switched":             (*site).switchTopic,
			"switched and evicted": func(s *site) { s.switchTopic(); s.evictPastGap(40) },
		} {
			t.Run(name+"/"+then, func(t *testing.T) {
				s := backlog(t, tc.uploaded)
				tc.corrupt(s)
				s.start()
				s.wantUnreadable(tc.from, tc.end)
				s.set("remote.log.copy.disable", "false")
				step(s)
				s.restart()
				s.wantReported(tc.from, tc.end)
				s.verify(true)
				s.wantUnreadable(tc.from, tc.end)
				s.must(errors.Join(s.read(tc.from-1), s.read(tc.end), s.acceptLoss()))
				s.restart()
				s.awaitSwitch() // the accepted loss lets it finish
				s.wantNormalService(40, tc.from, tc.end)
			})
		}
	}
}

// A node can stop before it has deleted the metadata of a corrupt segment's failed upload.
func TestFailedUploadOfAnEvictedCorruptSegment(t *testing.T) {
	s := backlog(t, 1)
	s.corruptSegment(10)
	s.start()
	s.wantUnreadable(10, 15)
	s.set("remote.log.copy.disable", "false")
	s.evictPastGap(40)
	id := mustOwner(t, s.Node).Identity()
	rows, err := s.store.Segments(t.Context(), id.ID, id.Gen)
	s.must(err)
	failed := rows[0]
	failed.ID, failed.State, failed.Base, failed.End = tiers.SegmentID{1}, tiers.CopyStarted, 10, 20
	failed.Epochs = tiers.Lineage{{Epoch: failed.Epochs.Last(), Start: 10}}
	s.must(s.store.CopyStarted(t.Context(), partition.Fence{Partition: id.ID, Gen: id.Gen, Epoch: id.Epoch, NodeEpoch: s.session.Epoch}, failed))
	s.restart()
	s.must(s.read(15))
}

func (s *site) switchTopic() {
	s.set("diskless.enable", "true")
	await.True(s.t, "the seal", func() bool {
		o, err := s.Broker().Owner("orders", 0)
		return err == nil && o.Identity().Seal.Sealed()
	})
}

// awaitSwitch waits until the partition is open and no switch is in progress.
func (s *site) awaitSwitch() {
	await.True(s.t, "the switch", func() bool {
		o, err := s.Broker().Owner("orders", 0)
		return err == nil && !o.Identity().Seal.Switching()
	})
}

func TestAcceptLossInUploadedClassicPrefix(t *testing.T) {
	for _, base := range []int{0, 10, 20} {
		s := newSite(t)
		s.upload(3)
		s.switchTopic()
		s.awaitSwitch()
		s.restart()
		s.evictPastGap(30)
		s.write(30, 40)
		s.removeObject(base, ".log")
		s.wantUnreadable(base, base+10)
		s.must(s.acceptLoss())
		s.wantNormalService(40, base, base+10)
	}
}

func TestAcceptLossKeepsTheUploadedPartOfALocalGap(t *testing.T) {
	s := backlog(t, 2)
	s.removeSegment(10)
	s.removeSegment(20)
	s.start()
	if s.must(s.read(10)); s.read(20) == nil {
		t.Error("the lost segment was skipped")
	}
	s.set("remote.log.copy.disable", "false")
	s.must(s.acceptLoss())
	s.must(errors.Join(s.read(10), s.read(20)))
	s.restart()
	s.wantNormalService(40, 20, 30)
}

func TestRestoredSegmentEndsTheReport(t *testing.T) {
	s := backlog(t, 1)
	s.must(s.disk.Rename(s.segmentPath(10), "/backup"))
	s.start()
	s.wantReported(10, 20)
	stopNode(t, s.Node)
	s.must(s.disk.Rename("/backup", s.segmentPath(10)))
	s.start()
	s.wantRecords(40, 0, 0)
}

func TestCorruptionReportsSurviveACrash(t *testing.T) {
	for end, corrupt := range map[int]func(*site){
		15: func(s *site) { s.corruptSegment(10) },
		20: func(s *site) { s.must(s.evict()); s.corruptObject(10, ".log") },
	} {
		s := newSite(t)
		s.upload(3)
		s.restart()
		corrupt(s)
		_ = s.read(10) // detects the corruption, and may fall back to the bucket
		s.wantReported(10, end)
		s.kill()
		s.start()
		s.wantReported(10, end)
	}
}

func TestEvictionContinuesAfterARemoteGap(t *testing.T) {
	s := newSite(t)
	s.upload(3)
	s.removeObject(10, ".log")
	s.rebuild(false)
	for base := 30; base < 50; base += 10 {
		s.write(base, base+10)
		s.must(s.api.Roll(t.Context(), "orders", 0))
	}
	await.True(t, "the uploads", func() bool { return s.describe().DiskOnlyBytes == 0 })
	s.removeObject(30, ".log") // must be uploaded again
	s.evictPastGap(50)
	s.wantUnreadable(10, 20)
	s.must(s.acceptLoss())
	s.wantNormalService(50, 10, 20)
}

func TestPolicyEvictsPastALocalLoss(t *testing.T) {
	s := backlog(t, 1)
	s.removeSegment(10)
	s.start()
	s.set("remote.log.copy.disable", "false")
	s.set("strandline.retention.policy", "builtin:tiered-age")
	s.set("strandline.retention.policy.config", `{"drop_local_ms": 1}`)
	s.evictPastGap(40)
	s.wantUnreadable(10, 20)
}

func TestRemovedFirstSegmentIsReported(t *testing.T) {
	s := backlog(t, 0)
	s.removeSegment(0)
	s.start()
	s.set("remote.log.copy.disable", "false")
	s.evictPastGap(40)
	s.wantUnreadable(0, 10)
	s.must(s.acceptLoss())
	s.wantNormalService(40, 0, 10)
}

func TestCorruptCopyOfTheWALIsConsolidatedAgain(t *testing.T) {
	for _, verify := range []bool{false, true} {
		s := newSite(t, objectFirst)
		s.write(0, 10)
		await.True(t, "consolidation", func() bool { return mustOwner(t, s.Node).View().LocalLogEnd == 10 })
		s.editSegment(0, func(f fsys.File, _ int64) error {
			_, err := f.WriteAt([]byte{0xff}, 16) // the magic of the first batch
			return err
		})
		if verify && len(s.verify(true).Repairs) != 1 {
			t.Error("verify repaired nothing")
		}
		s.must(s.api.Roll(t.Context(), "orders", 0))
		s.evictPastGap(10)
		s.wantNormalService(10, 0, 0)
	}
}
