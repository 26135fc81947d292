package dataset

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func tableKey(i int) []byte { return fmt.Append(nil, i) }

func filledTable(t testing.TB, keys int) *Table {
	t.Helper()
	dir := t.TempDir()
	table := NewTable(func() (Scratch, error) { return os.CreateTemp(dir, "") })
	t.Cleanup(table.Close)
	var hashes [][]byte
	for i := range keys {
		h := table.Hash(tableKey(i))
		hashes = append(hashes, h[:])
	}
	slices.SortFunc(hashes, bytes.Compare)
	for some := range slices.Chunk(hashes, 1000) {
		if err := table.Append(slices.Concat(some...)); err != nil {
			t.Fatal(err)
		}
	}
	return table
}

func TestTableIsStoredAsASetInBoundedMemory(t *testing.T) {
	for _, keys := range []int{0, 1, blockHashes + 1, tableMemory/hashSize - 2, 40_000} {
		bucket, built := memory.New(), filledTable(t, keys)
		store := NewStore(func() (remote.Bucket, error) { return bucket, nil })
		t.Cleanup(store.Close)
		if err := store.PutTable(t.Context(), "a", built); err != nil {
			t.Fatal(err)
		}
		set, err := store.Load(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		table, err := store.LoadTable(t.Context(), "a", built.create)
		if err != nil {
			t.Fatal(err)
		}
		for i := range keys + 1000 {
			if has, err := table.Contains(tableKey(i)); err != nil || has != (i < keys) || has != set.Contains(tableKey(i)) {
				t.Fatalf("key %d of %d: %t, %v", i, keys, has, err)
			}
		}
		if size := max(len(built.memory), len(table.memory)); size > tableMemory {
			t.Errorf("%d keys take %d bytes", keys, size)
		}
		table.Close()
		if _, err := table.Contains(nil); table.file != nil && err == nil {
			t.Error("a failed read counts as a missing key")
		}
	}
}

func FuzzTable(f *testing.F) {
	stored := Of([]byte("a"), []byte("b")).stored
	f.Add(stored)
	f.Add(append(slices.Clone(stored), 0))
	for i := range stored {
		damaged := slices.Clone(stored)
		damaged[i]++
		f.Add(damaged)
		f.Add(stored[:i])
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		_, invalid := decode(raw)
		if NewTable(nil).read(bytes.NewReader(raw)) == nil && invalid != nil {
			t.Errorf("a table accepts an invalid set: %v", invalid)
		}
	})
}

func BenchmarkTableBeyondMaxKeys(b *testing.B) {
	table := filledTable(b, MaxKeys+1)
	bucket := memory.New()
	err := NewStore(func() (remote.Bucket, error) { return bucket, nil }).PutTable(b.Context(), "a", table)
	if raw, _ := bucket.Bytes(Prefix + "a"); err != nil || !ValidObject(raw) {
		b.Fatalf("the stored table is invalid: %v", err)
	}
	for i := 0; b.Loop(); i++ {
		if has, err := table.Contains(tableKey(i % MaxKeys)); !has {
			b.Fatal(i, err)
		}
	}
}
