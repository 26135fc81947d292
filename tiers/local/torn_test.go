package local

import (
	"bytes"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
)

func TestCorruptLastBatchKeepsItsOffsets(t *testing.T) {
	n, _ := threeSegments(t)
	n.onlyCopy = 100
	n.loseRecoveryPoint()
	n.editLog(32, func(b []byte) []byte { b[len(b)-3] ^= 1; return b })
	n.crash()
	n.wantUnreadable(Range{46, 48}, 48)
}

// A corrupt length field cannot be distinguished from an interrupted write.
func TestTruncatedTailIsSaved(t *testing.T) {
	n, _ := threeSegments(t)
	n.onlyCopy = 100
	for _, suffix := range []string{".truncated.stray", ".truncated.2.stray"} {
		tail := build(t, plain(1), 48, 1)
		tail[9] = byte(len(suffix))
		n.editLog(32, func(b []byte) []byte { return slices.Concat(b, tail) })
		l := n.crash()
		if saved, err := fsys.ReadFile(n.fs, n.file(48, suffix)); l.LogEnd() != 48 || !bytes.Equal(saved, tail) {
			t.Errorf("log end %d, %d of %d bytes saved, %v", l.LogEnd(), len(saved), len(tail), err)
		}
	}
}

func TestSalvageBlamesTheBatchWithTheWrongBaseOffset(t *testing.T) {
	b := slices.Concat(build(t, plain(1), 1, 5), build(t, plain(1), 5, 5), build(t, plain(1), 10, 5))
	var lost []Range
	must(t, Salvage(bytes.NewReader(b), int64(len(b)), Range{0, 15}, func(batch.Header, []byte) error { return nil }, func(r Range) error {
		lost = append(lost, r)
		return nil
	}))
	if !slices.Equal(lost, []Range{{0, 5}}) {
		t.Errorf("lost %v", lost)
	}
}
