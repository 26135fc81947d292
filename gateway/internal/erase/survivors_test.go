package erase

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/internal/dataset"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
	"github.com/strandline-io/strandline/tiers/selection"
)

// storeSurvivors stores the keys from "0" on for the first partition of a part.
func storeSurvivors(t *testing.T, keys int) (*Service, selector) {
	t.Helper()
	bucket := memory.New()
	sets := dataset.NewStore(func() (remote.Bucket, error) { return bucket, nil })
	t.Cleanup(sets.Close)
	s := &Service{o: Options{Sets: sets, FS: mem.New(), ScratchDir: "/scratch"}}
	sel := selector{ID: "r.0", By: &client.EraseBy{Compacted: true}}
	set := s.records(sel, 0, nil).Survivors.New()
	defer set.Close()
	var hashes []selection.KeyHash
	for i := range keys {
		hashes = append(hashes, set.Hash(fmt.Append(nil, i)))
	}
	slices.SortFunc(hashes, func(a, b selection.KeyHash) int { return bytes.Compare(a[:], b[:]) })
	if err := errors.Join(set.Append(hashes), set.Store(t.Context())); err != nil {
		t.Fatal(err)
	}
	return s, sel
}

func TestManySurvivorsAreInATemporaryFile(t *testing.T) {
	s, sel := storeSurvivors(t, 20_000)
	store := s.records(sel, 0, nil).Survivors
	if err := store.New().Store(t.Context()); err != nil { // a later attempt must not replace them
		t.Fatal(err)
	}
	set, err := store.Load(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for key, want := range map[string]bool{"19999": true, "20000": false} {
		if has, err := set.Has([]byte(key)); has != want || err != nil {
			t.Errorf("key %s: %t, %v", key, has, err)
		}
	}
	during, _ := s.o.FS.ReadDir(s.o.ScratchDir)
	set.Close()
	if after, _ := s.o.FS.ReadDir(s.o.ScratchDir); len(during) != 1 || len(after) != 0 {
		t.Errorf("there are %d files, and %d after closing", len(during), len(after))
	}
}

func TestWALScanMatchesEveryKeyIfTheSurvivorsDoNotFit(t *testing.T) {
	s, sel := storeSurvivors(t, 10)
	for others, fits := range map[int64]bool{walSurvivorBytes - 200: true, walSurvivorBytes - 100: false} {
		scan := s.newWALScan(nil)
		scan.admit(tiers.TopicID{1}, others)
		for range 2 { // each round asks again
			has, err := s.anySurvivor(t.Context(), sel, func(n int64) bool { return scan.admit(tiers.TopicID{2}, n) })
			if err != nil || !has([]byte("9")) || has([]byte("10")) == fits {
				t.Errorf("wrong keys match beside %d bytes of other topics: %v", others, err)
			}
		}
	}
}

// This gate fails every attempt to raise its level.
func TestDryRunSkipsSurvivorsThatNeedAHigherLevel(t *testing.T) {
	var gate format.Gate
	if admitted, err := (survivorStore{}).admitMany(t.Context(), &gate); admitted || err == nil {
		t.Errorf("a request did not try to raise the level: %t, %v", admitted, err)
	}
	preview := survivorStore{skipped: new(false)}
	if admitted, err := preview.admitMany(t.Context(), &gate); admitted || err != nil || !*preview.skipped {
		t.Errorf("a dry run: admitted %t, skipped %t, %v", admitted, *preview.skipped, err)
	}
}
