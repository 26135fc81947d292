package sqlite_test

import (
	"iter"
	"reflect"
	"syscall"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/controltest"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// loaded returns a store that freezes its file for every dump, and its content: one topic with
// segments on many pages.
func loaded(t *testing.T, fs fsys.FS, walPages int64) (*sqlite.Store, control.State) {
	t.Helper()
	st, err := model.New(model.Options{}).Dump(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	id := tiers.TopicID{1}
	st.Rev, st.Topics = 1, []control.Topic{{
		ID: id, Name: "t", Rev: 1, Configs: map[string]string{}, Partitions: []control.Partition{{Gen: 1, Leader: 1}},
	}}
	for i := range 2000 {
		base := tiers.Offset(i)
		st.Segments = append(st.Segments, tiers.RemoteSegment{
			ID: tiers.SegmentID{1, byte(i), byte(i >> 8)}, Partition: tiers.PartitionID{Topic: id},
			Gen: 1, Base: base, End: base + 1,
			Epochs: tiers.Lineage{{Start: base}}, State: tiers.CopyFinished, Size: 1, CreatedAt: controltest.Start(),
		})
	}
	s, err := sqlite.Open(fs, "/control.db", sqlite.Options{}.WithoutCopies().WithCheckpoints(walPages))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	if err := s.Load(t.Context(), st); err != nil {
		t.Fatal(err)
	}
	return s, st.Normal()
}

func TestScanIsUnaffectedByLaterCheckpoints(t *testing.T) {
	ctx := t.Context()
	s, want := loaded(t, mem.New(), 1)
	var got control.State
	err := s.ScanState(ctx, func(st control.State, segments iter.Seq2[tiers.RemoteSegment, error]) error {
		got = st
		session, err := s.OpenSession(ctx, 1)
		if err != nil {
			return err
		}
		if _, err := s.DeleteTopic(ctx, session, st.Topics[0].ID); err != nil { // rewrites every segment
			return err
		}
		for s, err := range segments {
			if err != nil {
				return err
			}
			got.Segments = append(got.Segments, s)
		}
		return nil
	})
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the scan does not match the state at its start: %d segments, %v", len(got.Segments), err)
	}
	if now, err := s.Dump(ctx); err != nil || len(now.Topics) > 0 || now.Segments[0].State != tiers.DeleteStarted {
		t.Errorf("a later dump lacks the deletion: %+v, %v", now.Topics, err)
	}
}

func TestDumpSucceedsIfTheDiskIsTooFullForACheckpoint(t *testing.T) {
	disk := fsys.NewFaulty(mem.New())
	s, want := loaded(t, disk, 1<<20)
	disk.Add(fsys.Fault{Kinds: fsys.OpWrite, Err: syscall.ENOSPC, Sticky: true})
	if got, err := s.Dump(t.Context()); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("Dump: %d segments, %v", len(got.Segments), err)
	}
}
