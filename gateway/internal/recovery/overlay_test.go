package recovery

import (
	"bytes"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

func TestOverlayBehavesLikeACopyAndLeavesTheOriginal(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	source := rand.NewChaCha8([32]byte{})
	dice := rand.New(source)
	noise := func(n int) []byte {
		b := make([]byte, n)
		source.Read(b)
		return b
	}
	const size = 3*overlayPage + 100
	disk, original := mem.New(), noise(size)
	open := func(name string, flag int) fsys.File {
		must(fsys.WriteFileAtomic(disk, name, original, 0o600))
		f, err := disk.OpenFile(name, flag, 0)
		must(err)
		return f
	}
	content := func(f fsys.File) []byte {
		b, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<20))
		must(err)
		return b
	}
	copied, base := open("/copy", fsys.ReadWrite), open("/original", fsys.ReadWrite)
	view := &overlayFile{File: base, size: size, inPlace: size, pages: map[int64][]byte{}}
	for step := range 300 {
		at, written, truncate := dice.Int64N(2*size), noise(1+dice.IntN(2*overlayPage)), dice.IntN(4) == 0
		for _, f := range []fsys.File{copied, view} {
			if truncate {
				must(f.Truncate(at))
				continue
			}
			_, err := f.WriteAt(written, at)
			must(err)
		}
		if !bytes.Equal(content(view), content(copied)) {
			t.Fatalf("the overlay differs from a copy after step %d", step)
		}
	}
	if !bytes.Equal(content(base), original) {
		t.Error("the original has changed")
	}
}
