package trash

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/deleter"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// fenceRig is the trash of a deleted topic, with one manifest of one segment. It is its own Catalog.
type fenceRig struct {
	*Bin
	bucket   *memory.Bucket
	manifest Manifest
	original tiers.RemoteSegment

	held, suspended bool
	deposed         error
	duringCheck     func() // runs while a deletion waits for the bucket
}

func (*fenceRig) Topics() []control.Topic                       { return nil }
func (*fenceRig) TopicByID(tiers.TopicID) (control.Topic, bool) { return control.Topic{}, false }

func (r *fenceRig) Topic(string) (control.Topic, bool) {
	return control.Topic{Configs: map[string]string{topicconfig.LegalHold: "true"}}, r.held
}

func newFenceRig(t *testing.T) *fenceRig {
	t.Helper()
	store := model.New(model.Options{})
	session, err := store.OpenSession(t.Context(), 1)
	settings, invalid := topicconfig.New(true, nil)
	if err = errors.Join(err, invalid); err != nil {
		t.Fatal(err)
	}
	r := &fenceRig{bucket: memory.New(), duringCheck: func() {}}
	r.Bin = New(Options{
		Bucket: r.bucket, Store: store, Documents: control.DocumentWriter{Store: store, Session: session},
		Settings: settings, Now: time.Now, Log: hclog.NewNullLogger(),
	})
	wait := func(context.Context) error {
		r.duringCheck()
		return nil
	}
	notSuspended := func() error {
		if r.suspended {
			return errors.New("suspended")
		}
		return nil
	}
	r.Attach(Host{
		Catalog: func() Catalog { return r }, Suspended: func() bool { return r.suspended },
		Checks: deleter.Checks{
			Claim: wait, Published: wait, Controller: func() error { return r.deposed }, NotSuspended: notSuspended,
		},
	})
	r.original = storeNine(t, r.Bin)
	r.manifest = Manifest{
		Partition: r.original.Partition, Gen: 1, To: 9, Cause: Deleted, At: 1, Bytes: r.original.Size,
		Pieces: []Piece{pieceOf(r.original, 0, 9)},
	}
	if err := r.Put(t.Context(), r.manifest); err != nil {
		t.Fatal(err)
	}
	return r
}

// move makes the manifest name a rewrite with the given ID.
func (r *fenceRig) move(t *testing.T, id byte) error {
	t.Helper()
	rewrite := r.original
	rewrite.ID = tiers.SegmentID{id}
	return r.moveManifest(t.Context(), Topic{}, r.manifest.Range, r.original.ID, []tiers.RemoteSegment{rewrite})
}

func (r *fenceRig) wantNamed(t *testing.T, want tiers.SegmentID) {
	t.Helper()
	if m, err := r.Read(t.Context(), r.manifest.Range); err != nil || m.Pieces[0].ID != want {
		t.Errorf("the manifest has %+v, want %v: %v", m.Pieces, want, err)
	}
}

func TestDeposedControllerOverwritesNoManifest(t *testing.T) {
	r := newFenceRig(t)
	r.duringCheck = func() { r.deposed = errors.New("deposed") }
	if err := r.move(t, 0xa); err == nil {
		t.Error("the manifest was moved")
	}
	r.wantNamed(t, r.original.ID)
}

func TestDelayedWriteDoesNotReplaceTheManifestOfASuccessor(t *testing.T) {
	r := newFenceRig(t)
	hold, reached, late := make(chan struct{}), make(chan memory.Call), make(chan error)
	r.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: Prefix, Hold: hold, Reached: reached})
	go func() { late <- r.move(t, 0xa) }()
	<-reached
	err := r.move(t, 0xb)
	close(hold)
	if delayed := <-late; err != nil || !errors.Is(delayed, remote.ErrPrecondition) {
		t.Errorf("the successor: %v; the delayed write: %v", err, delayed)
	}
	r.wantNamed(t, tiers.SegmentID{0xb})
}

func TestSuccessorStartsAgainAfterADelayedWrite(t *testing.T) {
	r := newFenceRig(t)
	if err := r.move(t, 0xa); err != nil {
		t.Fatal(err)
	}
	if err := r.move(t, 0xb); tiers.KindOf(err) != tiers.Conflict {
		t.Errorf("the request went on to delete segments: %v", err)
	}
}

func TestHoldOrSuspensionStopsACollectionInProgress(t *testing.T) {
	for name, c := range map[string]struct {
		emptied, held, suspended bool
		stays                    bool
	}{
		"expired":            {},
		"expired, held":      {held: true, stays: true},
		"expired, suspended": {suspended: true, stays: true},
		"emptied, held":      {emptied: true, held: true, stays: true},
		"emptied, suspended": {emptied: true, suspended: true},
	} {
		r := newFenceRig(t)
		v, want := r.View(Topic{}), r.bucket.Keys("")
		if c.emptied {
			v.Emptied = r.manifest.At
		}
		if !c.stays {
			want = nil
		}
		r.duringCheck = func() { r.held, r.suspended = c.held, c.suspended }
		_, err := r.collect(t.Context(), v, r.manifest.Range)
		if left := r.bucket.Keys(""); !slices.Equal(left, want) || (err != nil) != c.stays {
			t.Errorf("%s: %q are left: %v", name, left, err)
		}
	}
}
