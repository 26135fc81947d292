package transactions

import (
	"bytes"
	"io"
	"os"
	"reflect"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

func commitOf(serial int32) decision {
	return decision{[]byte("a"), txnstate.Producer{ID: 7, Epoch: 3}, serial, 60, []txnstate.Participant{
		{Topic: tiers.TopicID{1}, Index: 2, JoinedIn: 5, JoinedAt: 40, Before: 6},
	}}
}

func decisionsOn(disk fsys.FS) *decisionLog {
	return openDecisions(disk, "/"+decisionsFile, hclog.NewNullLogger())
}

func wantSaved(t *testing.T, disk *mem.FS, serials ...int32) {
	t.Helper()
	want := map[deliveryKey]decision{}
	for _, serial := range serials {
		want[commitOf(serial).key()] = commitOf(serial)
	}
	if got := decisionsOn(disk.SyncedCopy()).pending; !reflect.DeepEqual(got, want) {
		t.Fatalf("after a power failure, the disk has %+v, want the serials %v", got, serials)
	}
}

func TestGoldenDecisions(t *testing.T) {
	disk := mem.New()
	l := decisionsOn(disk)
	l.save(commitOf(1))
	l.forget(commitOf(1).key())
	l.save(commitOf(2))
	wantSaved(t, disk, 2)
	got, _ := fsys.ReadFile(disk, l.path)
	if golden, err := os.ReadFile("testdata/commit-decisions"); err != nil || !bytes.Equal(got, golden) {
		t.Errorf("the file is %q (%v)", got, err)
	}
}

func TestFailedWriteDoesNotHideLaterDecisions(t *testing.T) {
	for name, fault := range map[string]fsys.Fault{
		"torn":    {Kinds: fsys.OpWrite, Short: 11, Err: io.ErrShortWrite},
		"applied": {Kinds: fsys.OpWrite, Applied: true, Err: io.ErrShortWrite},
	} {
		t.Run(name, func(t *testing.T) {
			disk := mem.New()
			faulty := fsys.NewFaulty(disk)
			l := decisionsOn(faulty)
			l.save(commitOf(1))
			faulty.Add(fault)
			l.save(commitOf(2))
			wantSaved(t, disk, 1)
			l.save(commitOf(3))
			wantSaved(t, disk, 1, 2, 3)
		})
	}
}

func TestDecisionFileStaysSmall(t *testing.T) {
	disk := mem.New()
	l := decisionsOn(disk)
	l.save(commitOf(0))
	for serial := range int32(20) {
		large := commitOf(serial + 1)
		large.ID = make([]byte, decisionsLimit/8)
		l.save(large)
		l.forget(large.key())
	}
	err := l.close()
	if got, _ := fsys.ReadFile(disk, l.path); err != nil || len(got) > 2*decisionsLimit {
		t.Errorf("the file has %d bytes (%v)", len(got), err)
	}
	wantSaved(t, disk, 0)
}

func FuzzDecisions(f *testing.F) {
	golden, _ := os.ReadFile("testdata/commit-decisions")
	f.Add(golden)
	f.Fuzz(func(t *testing.T, b []byte) {
		pending, _ := decodeDecisions(b)
		again := []byte(decisionsMagic)
		for _, d := range pending {
			again = appendDecision(again, d)
		}
		if got, whole := decodeDecisions(again); !whole || len(got) != len(pending) {
			t.Errorf("%+v was written and read as %+v", pending, got)
		}
	})
}
