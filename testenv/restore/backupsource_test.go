package restore

// Backups of a source that is rolled back or corrupt for a while.

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// advance raises the node's counters, and replaces its journal.
func (s *site) advance() {
	for i := range 5 {
		s.CreateTopic(fmt.Sprint("filler-", i), 1, nil)
		s.snapshot()
	}
}

func TestRolledBackSourceStaysRefused(t *testing.T) {
	s, target := backedUp(t)
	older := s.Bucket.Clone()
	s.fill("late", nil)
	latest := s.Bucket.Clone()
	cleanRound(t, latest, target)
	want := readable(t, target)
	refused := func(source, target remote.Bucket, reason string) {
		t.Helper()
		_, err := round(t, source, target)
		wantError(t, err, reason)
		if !backup.Refused(err) || !maps.Equal(readable(t, target), want) {
			t.Errorf("%v: the backup has %v", err, readable(t, target))
		}
	}
	diverged, _ := s.restore(older.Clone(), forever, gateway.RebuildDeps{})
	diverged.advance()
	refused(diverged.Bucket, target.Clone(), "nodes have continued") // no round saw the older state

	unmarked, claimed := diverged.Bucket.Clone(), older.Clone() // as after a start of release 0.6.0
	held, _, err := control.ReadClaim(t.Context(), claimed)
	if err == nil {
		_, err = control.AcquireClaim(t.Context(), claimed, control.ClaimOptions{
			Cluster: held.Cluster, Instance: "earlier release", Now: time.Now,
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	transfer(t, unmarked, claimed, control.ClaimKey)
	refused(unmarked, target.Clone(), "nodes have continued")

	sameClaim, warned := diverged.Bucket.Clone(), target.Clone() // as in a cluster that is restored with its database
	transfer(t, sameClaim, older, control.ClaimKey)
	refused(older, warned, "older than the backup")
	refused(sameClaim, warned, "an earlier round found")
	refused(elsewhere{sameClaim}, warned, "an earlier round found")

	rebuilt, _ := s.restore(latest.Clone(), forever, gateway.RebuildDeps{})
	rebuilt.advance()
	cleanRound(t, latest, warned) // the rollback is undone
	cleanRound(t, rebuilt.Bucket, warned)

	refused(elsewhere{older}, target, "older than the backup") // a wrong URL does not block the right one
	cleanRound(t, rebuilt.Bucket, target)
}

func TestCorruptObjectIsCopiedAgainOnceTheSourceHasHealed(t *testing.T) {
	s, _ := backedUp(t)
	s.CreateTopic("object-first", 1, settings{"diskless.enable": "true"})
	s.write("object-first")
	s.snapshot()
	whole := s.Bucket.Clone()
	segment := whole.Keys("topics/")[:2]
	for _, keys := range [][]string{
		segment[:1], segment[1:], segment, whole.Keys("wal/data/"), whole.Keys("wal/index/"), whole.Keys("cluster/snap"),
	} {
		corrupt, target := whole.Clone(), memory.New()
		corrupt.ForgetCRC()
		for _, key := range keys {
			must(t, corrupt.FlipBit(key, 30))
		}
		if r, err := round(t, corrupt, target); err != nil || len(r.Faults) == 0 {
			t.Fatalf("%q: the first round: %+v, %v", keys, r, err)
		}
		r, err := round(t, corrupt, target)
		if err == nil && len(r.Faults) == 0 || len(target.Keys("backup/staged")) > 0 {
			t.Errorf("%q: the second round must report the damage and copy nothing: %+v", keys, r)
		}
		cleanRound(t, whole, target)
		got, err := (&backup.Checker{Deep: true}).Check(t.Context(), target)
		if err != nil || !got.Whole || !maps.Equal(readable(t, target), readable(t, whole)) {
			t.Errorf("%q: the backup is not whole: %q, %v", keys, got.Faults, err)
		}
		if slices.Equal(keys, segment) {
			s.promote(target).wantKept("t", true)
		}
	}
}
