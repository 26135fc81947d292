package erase

// The keys whose survivor matches. There can be any number of them, so a large set is in a temporary file.

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/strandline-io/strandline/gateway/internal/dataset"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/selection"
)

// scratchFile implements dataset.Scratch.
type scratchFile struct {
	fsys.File
	fs fsys.FS
}

func (f scratchFile) Close() error { return errors.Join(f.File.Close(), f.fs.Remove(f.Name())) }

func (s *Service) newScratch() (dataset.Scratch, error) { return s.newScratchFile() }

func (s *Service) newScratchFile() (fsys.File, error) {
	if err := s.o.FS.MkdirAll(s.o.ScratchDir, 0o750); err != nil {
		return nil, err
	}
	file, err := s.o.FS.OpenFile(s.o.ScratchDir+"/"+rand.Text(), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	return scratchFile{file, s.o.FS}, err
}

// survivorStore implements selection.SurvivorStore with a data set.
type survivorStore struct {
	service *Service
	id      string
	skipped *bool // only in a dry run, which sets it instead of raising the format level
}

// admitMany reports whether a set of more than dataset.MaxKeys may be stored.
func (s survivorStore) admitMany(ctx context.Context, gate *format.Gate) (bool, error) {
	if s.skipped != nil && gate.Level() < format.ManySurvivors {
		*s.skipped = true
		return false, nil
	}
	if err := gate.Require(ctx, format.ManySurvivors); err != nil {
		return false, fmt.Errorf("more than %d keys of a partition match: %w", dataset.MaxKeys, err)
	}
	return true, nil
}

const survivorsSkipped = "the preview is incomplete, because too many keys of a partition match for the present " +
	"format level: the trash can lose more records than it counts"

func (s survivorStore) Load(ctx context.Context) (selection.KeySet, error) {
	table, err := s.service.o.Sets.LoadTable(ctx, s.id, s.service.newScratch)
	switch {
	case errors.Is(err, dataset.ErrNotFound):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return survivorSet{table, s}, nil
}

func (s survivorStore) New() selection.KeyBuilder {
	return survivorSet{dataset.NewTable(s.service.newScratch), s}
}

// survivorSet implements selection.KeyBuilder. The members of its table are the results of selection.HashKey.
type survivorSet struct {
	table *dataset.Table
	store survivorStore
}

func (s survivorSet) Close() { s.table.Close() }

func (s survivorSet) Has(key []byte) (bool, error) {
	member := selection.HashKey(key)
	return s.table.Contains(member[:])
}

func (s survivorSet) Hash(key []byte) selection.KeyHash {
	member := selection.HashKey(key)
	return s.table.Hash(member[:])
}

func (s survivorSet) Append(hashes []selection.KeyHash) error {
	const perWrite = 4096
	var joined []byte
	for some := range slices.Chunk(hashes, perWrite) {
		joined = joined[:0]
		for i := range some {
			joined = append(joined, some[i][:]...)
		}
		if err := s.table.Append(joined); err != nil {
			return fmt.Errorf("write the matching keys to a temporary file: %w", err)
		}
	}
	return nil
}

func (s survivorSet) Store(ctx context.Context) error {
	o, id := &s.store.service.o, s.store.id
	if s.table.Len() > dataset.MaxKeys {
		if admitted, err := s.store.admitMany(ctx, o.Broker.Format()); !admitted {
			return err
		}
	}
	if err := o.Sets.PutTable(ctx, id, s.table); !errors.Is(err, dataset.ErrExists) {
		return err
	}
	if _, err := o.Sets.Stat(ctx, id); !errors.Is(err, dataset.ErrNotFound) {
		return err
	}
	// An earlier attempt only reserved the ID, so it has rewritten nothing.
	if err := s.store.service.deleteSet(ctx, id); err != nil {
		return err
	}
	return o.Sets.PutTable(ctx, id, s.table)
}

// anySurvivor returns a test for the keys whose survivor may have matched in some partition. Unless admit
// accepts the size of the sets, that is every key. The test is safe for concurrent use.
func (s *Service) anySurvivor(
	ctx context.Context, sel selector, admit func(bytes int64) bool,
) (func(key []byte) bool, error) {
	if !sel.erasesOthers() {
		return func([]byte) bool { return false }, nil
	}
	stored, err := s.o.Sets.List(ctx, setPrefix+sel.ID+".")
	stored = slices.DeleteFunc(stored, func(set dataset.Info) bool { return set.Reserved })
	var size int64
	for _, set := range stored {
		size += set.Bytes
	}
	if err != nil || !admit(size) {
		return func([]byte) bool { return true }, err
	}
	sets := make([]*dataset.Set, len(stored))
	for i := 0; i < len(stored) && err == nil; i++ {
		sets[i], err = s.o.Sets.Load(ctx, stored[i].ID)
	}
	return func(key []byte) bool {
		member := selection.HashKey(key)
		return slices.ContainsFunc(sets, func(set *dataset.Set) bool { return set.Contains(member[:]) })
	}, err
}
