package repair

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

func FuzzBackupStream(f *testing.F) {
	records := batch.Gap(0, 5, 0)
	row := tiers.RemoteSegment{
		End: 5, Gen: 1, Epochs: tiers.Lineage{{}}, State: tiers.CopyFinished, Size: int64(len(records)),
		CRC32C: remote.CRC32C(records),
	}
	meta, err := remote.EncodeMeta(&remote.SegmentMeta{Segment: row, ChunkCRC: []uint32{row.CRC32C}, Lineage: row.Epochs})
	if err != nil {
		f.Fatal(err)
	}
	valid := slices.Concat(binary.BigEndian.AppendUint32(nil, uint32(len(meta))), meta, records)
	f.Add(valid)
	f.Add(valid[:len(valid)-1])
	f.Add(slices.Concat(valid, valid))
	f.Fuzz(func(t *testing.T, raw []byte) {
		stream := bytes.NewReader(raw)
		var got offered
		first, err := readMeta(stream)
		if err == nil {
			discard := func(batch.Header, []byte) error { return nil }
			got, err = readSegments(stream, first, row, local.Range{To: row.End}, Removals{}, discard)
		}
		if got.run.To > row.End || bytes.Equal(raw, valid) && (err != nil || !got.equals(row)) {
			t.Errorf("got %+v, %v", got, err)
		}
	})
}

func TestBackupHasNoRecordsAtOffsetsThatWereAssignedAgain(t *testing.T) {
	records := slices.Concat(batch.Gap(0, 2, 0), batch.Gap(2, 5, 0))
	row := tiers.RemoteSegment{End: 5, Epochs: tiers.Lineage{{}}, Size: int64(len(records))}
	removed := Removals{Reassigned: []tiers.EpochStart{{Epoch: 4, Start: 2}}}
	for uploader, want := range map[tiers.LeaderEpoch]tiers.Offset{3: 2, 4: 5} {
		row.CopierEpoch = uploader
		discard := func(batch.Header, []byte) error { return nil }
		meta := &remote.SegmentMeta{Segment: row}
		got, err := readSegments(bytes.NewReader(records), meta, row, local.Range{To: row.End}, removed, discard)
		if err != nil || got.run.To != want {
			t.Errorf("an upload of epoch %d supplies %v (%v), want it to end at %d", uploader, got.run, err, want)
		}
	}
}
