package upload

import (
	"bytes"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestOnlyADenseSegmentNeedsEveryOffset(t *testing.T) {
	for name, c := range map[string]struct {
		dense   bool
		offsets []tiers.Offset
		stored  bool
	}{
		"dense and whole":        {true, []tiers.Offset{0, 1, 2}, true},
		"dense with a gap":       {true, []tiers.Offset{0, 2}, false},
		"compacted with the gap": {false, []tiers.Offset{0, 2}, true},
	} {
		t.Run(name, func(t *testing.T) {
			var log []byte
			for _, offset := range c.offsets {
				b, err := batch.Builder{ProducerID: -1}.Build([]batch.Record{{Value: []byte("v")}})
				if err != nil {
					t.Fatal(err)
				}
				batch.Stamp(b, offset, 0)
				log = append(log, b...)
			}
			epochs, bucket := tiers.Lineage{{}}, memory.New()
			a := Segment{Row: tiers.RemoteSegment{End: 3, Epochs: epochs}, Lineage: epochs, Dense: c.dense}
			files := local.SegmentFiles{Segment: local.Segment{Next: 3, Size: int64(len(log))}, Log: bytes.NewReader(log)}
			err := a.Put(t.Context(), bucket, &files)
			if keys := bucket.Keys(""); (err == nil) != c.stored || (len(keys) > 0) != c.stored {
				t.Errorf("the bucket has %q: %v", keys, err)
			}
		})
	}
}
