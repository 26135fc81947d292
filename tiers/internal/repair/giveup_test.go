package repair

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
)

// A valid empty batch in place of the corrupt one would hide the damage from every later scan.
func TestCorruptBatchBesideAnAcceptedLossStaysUnreadable(t *testing.T) {
	var content []byte
	for i, value := range []string{"corrupt", "given up", "intact"} {
		b, err := batch.Builder{ProducerID: -1}.Build([]batch.Record{{Value: []byte(value)}})
		if err != nil {
			t.Fatal(err)
		}
		batch.Stamp(b, tiers.Offset(i), 1)
		content = append(content, b...)
	}
	content[bytes.Index(content, []byte("corrupt"))] ^= 1
	r := segmentRecords{
		ReaderAt: bytes.NewReader(content), size: int64(len(content)), offsets: local.Range{To: 3},
		lineage: tiers.Lineage{{Epoch: 1}}, givenUp: givenUp{{From: 1, To: 2}},
	}
	var got []string
	_, err := r.salvage(t.Context(), func(b []byte) error {
		h, err := batch.Parse(b)
		got = append(got, fmt.Sprintf("%d: %d records, valid %t", h.BaseOffset, h.Count, batch.VerifyCRC(b)))
		return err
	})
	want := []string{"0: 0 records, valid false", "1: 0 records, valid true", "2: 1 records, valid true"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}
