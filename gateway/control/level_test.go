package control_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

const (
	claimKey          = "cluster/claim"
	downgradeGuardKey = "cluster/change/00000000000000000001-9999999999"
)

func levelGuardKey(level format.Level) string {
	return fmt.Sprintf("cluster/change/%020d-9999999998", level)
}

// raisedMarks reports which of the claim, the two guards and the store have the newest level.
func (n *node) raisedMarks(t *testing.T) [4]bool {
	t.Helper()
	claim, _, err := control.ReadClaim(t.Context(), n.bucket)
	stored, storeErr := n.store.(format.Mark).FormatLevel(t.Context())
	if err := errors.Join(err, storeErr); err != nil {
		t.Fatal(err)
	}
	_, downgradeGuard := n.bucket.Bytes(downgradeGuardKey)
	_, levelGuard := n.bucket.Bytes(levelGuardKey(format.Newest))
	return [4]bool{claim.FormatLevel == int(format.Newest), downgradeGuard, levelGuard, stored == format.Newest}
}

func (n *node) resume(t *testing.T, raised bool) {
	t.Helper()
	if err := n.Format.Resume(t.Context()); err != nil {
		t.Fatal(err)
	}
	got := n.raisedMarks(t)
	if got != [4]bool{raised, raised, raised, raised} || (n.Format.Level() == format.Newest) != raised {
		t.Fatalf("the level is %d with the marks %v, want all %v", n.Format.Level(), got, raised)
	}
}

func raisedNode(t *testing.T) *node {
	t.Helper()
	n := begin(t, memory.New(), model.New(model.Options{}))
	n.resume(t, false)
	if err := n.Format.Require(t.Context(), format.Newest); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestV2InterruptedRaiseIsCompletedOrAbsent(t *testing.T) {
	for write := range 3 {
		for _, applied := range []bool{false, true} {
			t.Run(fmt.Sprintf("write %d applied %v", write, applied), func(t *testing.T) {
				n := begin(t, memory.New(), model.New(model.Options{}))
				n.bucket.Add(memory.Fault{
					Ops: memory.OpPut, Skip: write, Sticky: true, Applied: applied, Err: remote.ErrUnavailable,
				})
				if err := n.Format.Require(t.Context(), format.Newest); err == nil || n.Format.Level() != format.Base {
					t.Fatalf("the level is %d after a failed write: %v", n.Format.Level(), err)
				}
				n.bucket.Clear()
				begin(t, n.bucket, n.store).resume(t, write > 0 || applied)
			})
		}
	}
}

func TestV3LevelSurvives(t *testing.T) {
	t.Run("snapshots and a lost database", func(t *testing.T) {
		n := raisedNode(t)
		for range 5 {
			n = begin(t, n.bucket, n.store)
		}
		if got := n.raisedMarks(t); got != [4]bool{true, true, true, true} {
			t.Fatalf("the marks are %v", got)
		}
		st, rep, err := control.ReadJournal(t.Context(), n.bucket)
		if err != nil || len(rep.Damaged)+len(rep.Ignored) > 0 || rep.Newest != rep.Generation {
			t.Fatalf("the guards disturb a replay: %+v, %v", rep, err)
		}
		rebuilt := model.New(model.Options{})
		if err := rebuilt.Load(t.Context(), st); err != nil {
			t.Fatal(err)
		}
		begin(t, n.bucket, rebuilt).resume(t, true)
	})
	t.Run("a deleted claim", func(t *testing.T) {
		n := raisedNode(t)
		if err := n.bucket.Delete(t.Context(), claimKey); err != nil {
			t.Fatal(err)
		}
		if got := begin(t, n.bucket, n.store).raisedMarks(t); !got[0] {
			t.Error("the new claim has no level")
		}
	})
	t.Run("a new bucket", func(t *testing.T) {
		begin(t, memory.New(), raisedNode(t).store).resume(t, true)
	})
	t.Run("the release of the claim on a store without conditional writes", func(t *testing.T) {
		b := memory.New()
		b.IgnoreConditions()
		claim := acquire(t, b, "a")
		j := control.NewJournal(b, model.New(model.Options{}), claim, hclog.NewNullLogger())
		if err := errors.Join(j.Format.Require(t.Context(), format.Newest), claim.Release(t.Context())); err != nil {
			t.Fatal(err)
		}
		got, _, err := control.ReadClaim(t.Context(), b)
		if err != nil || !got.Released || got.FormatLevel != int(format.Newest) {
			t.Errorf("the claim is %+v, %v", got, err)
		}
	})
}

// The successor may be an older release, which a stray guard would lock out of its own bucket.
func TestReplacedNodeCannotRaiseTheLevel(t *testing.T) {
	n := begin(t, memory.New(), model.New(model.Options{}))
	successor := begin(t, n.bucket, n.store)
	if err := n.Format.Require(t.Context(), format.Newest); tiers.KindOf(err) != tiers.StaleFence {
		t.Fatalf("got %v, want StaleFence", err)
	}
	successor.resume(t, false)
}

func TestBucketOfANewerLevelIsNotClaimed(t *testing.T) {
	b := memory.New()
	if err := control.RaiseBucketLevel(t.Context(), acquire(t, b, "a"), format.Newest+1); err != nil {
		t.Fatal(err)
	}
	for _, evidence := range []string{"claim", "guard"} {
		puts := len(b.Calls(memory.OpPut, ""))
		_, err := control.AcquireClaim(t.Context(), b, claimOptions("b"))
		if tiers.KindOf(err) != tiers.UnsupportedVersion || len(b.Calls(memory.OpPut, "")) != puts {
			t.Errorf("with the level in the %s: %v", evidence, err)
		}
		if err := b.Delete(t.Context(), claimKey); err != nil {
			t.Fatal(err)
		}
	}
}
