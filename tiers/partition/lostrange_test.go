package partition

import (
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// Programs that were written against release 0.6.0 get one empty segment for each epoch.
func TestStoreLostRangeNeedsNoLog(t *testing.T) {
	bucket, id := memory.New(), tiers.SegmentID{}
	m := remote.SegmentMeta{
		TopicName: "t", Lineage: tiers.Lineage{{Epoch: 0, Start: 0}, {Epoch: 2, Start: 7}},
		Segment: tiers.RemoteSegment{Partition: tiers.PartitionID{Topic: tiers.TopicID{1}}, Gen: 1, Base: 5, End: 9},
	}
	m.Segment.CopierEpoch = 2
	rows, err := StoreLostRange(t.Context(), bucket, m, func() tiers.SegmentID { id[0]++; return id })
	if err != nil || len(rows) != 2 {
		t.Fatalf("%+v: %v", rows, err)
	}
	for i, want := range [][]byte{batch.Gap(5, 7, 0), batch.Gap(7, 9, 2)} {
		if got, _ := bucket.Bytes(remote.SegmentKey(rows[i])); !slices.Equal(got, want) || rows[i].Valid() != nil {
			t.Errorf("segment %+v has the records %x, want %x", rows[i], got, want)
		}
	}
}
