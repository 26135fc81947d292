package repair

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
)

// Compaction can have removed a commit marker between the record and an abort marker.
func TestReplayPairsNoMarkerAcrossARemovedBatch(t *testing.T) {
	record, err := batch.Builder{ProducerID: 7, Transactional: true}.Build([]batch.Record{{Value: []byte("v")}})
	if err != nil {
		t.Fatal(err)
	}
	batch.Stamp(record, 0, 1)
	for name, c := range map[string]struct {
		between []byte
		marker  tiers.Offset
		want    []local.AbortedTxn
	}{
		"adjacent":       {marker: 1, want: []local.AbortedTxn{{ProducerID: 7, Last: 1, LastStable: 2}}},
		"a missing one":  {marker: 2},
		"an emptied one": {marker: 2, between: batch.Gap(1, 2, 1)},
	} {
		marker, err := local.Marker{ProducerID: 7}.Batch(time.Time{})
		if err != nil {
			t.Fatal(err)
		}
		batch.Stamp(marker, c.marker, 1)
		content := slices.Concat(record, c.between, marker)
		state := &replay{decoder: batch.NewDecoder(0)}
		state.Producers, _ = local.LoadProducers("", nil, time.Time{})
		got, _, err := state.through(t.Context(), segmentRecords{
			ReaderAt: bytes.NewReader(content), size: int64(len(content)), offsets: local.Range{To: c.marker + 1},
			lineage: tiers.Lineage{{Epoch: 1}},
		})
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, %v; want %v", name, got, err, c.want)
		}
	}
}
