package repair

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

// A backup can be older than an erasure, so its records must prove that they are the lost ones. For a
// segment that still has its row, they must have that row's checksum, and the upload fails if a rewrite
// replaces the row meanwhile. Offsets without a row are restored only in a log that is never rewritten.

const opRestore = "restore segment"

// FromBackup replaces one lost segment of a partition. The stream has consecutive segments that make it up: for
// each, the size of its metadata object in four bytes, that object, and its records.
func (p *Pass) FromBackup(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen, stream io.Reader) error {
	v, drop := p.Latest.Pin()
	defer drop()
	if err := p.Admit(v); err != nil {
		return err
	}
	invalid := func(err error) error { return tiers.E(tiers.InvalidRequest, opRestore, v.Place, "%w", err) }
	first, err := readMeta(stream)
	if err != nil {
		return invalid(err)
	}
	if first.Segment.Partition != id || first.Segment.Gen != gen {
		return invalid(errors.New("the segment is from another topic of this name, or from before a purge"))
	}
	row, part, err := p.lostRow(ctx, v, first.Segment)
	if err != nil {
		return err
	}
	out, err := v.Files.NewCleaned(part.Base, part.End, p.NewID())
	if err != nil {
		return err
	}
	defer out.Close()
	got, producers, err := readSegments(stream, first, row, func(b []byte) error {
		if h, _ := batch.Parse(b); h.Next() <= part.Base || h.BaseOffset >= part.End {
			return nil
		}
		return out.Append(b)
	})
	switch {
	case tiers.KindOf(err) == tiers.StorageFailed:
		return err
	case err != nil:
		return invalid(err)
	case !got.equals(row):
		return errOtherVersion(v)
	}
	f, err := out.Finish(abortedWithin(got.aborted, local.Range{From: part.Base, To: part.End}))
	if err != nil {
		return err
	}
	if _, _, err := p.lostRow(ctx, p.Latest(), first.Segment); err != nil { // an erase request may have begun
		return err
	}
	f.Producers = producers
	if part.End < row.End {
		f.Producers = p.producersAt(ctx, v, part)
	}
	if err := p.Upload(ctx, v, part, f); err != nil {
		return err
	}
	p.repaired(local.Range{From: part.Base, To: part.End}, "restored the remote segment from a backup")
	return nil
}

func errOtherVersion(v *view.View) error {
	return tiers.E(tiers.Conflict, opRestore, v.Place, "the backup's records may differ from the lost ones, because "+
		"of compaction, an erasure or an election; `strandline import --from-bucket` restores them as a new topic")
}

// lostRow returns the description of the lost segment that begins with s, and the part of it that the log lacks.
func (p *Pass) lostRow(
	ctx context.Context, v *view.View, s tiers.RemoteSegment,
) (row, part tiers.RemoteSegment, _ error) {
	for _, d := range p.Damage.Current(v) {
		if d.Tier == tierLocal || !d.overlaps(s.Base, s.End) {
			continue
		}
		row, usable := v.Index.Get(d.segment)
		if d.Tier == tierNone {
			row = tiers.RemoteSegment{Base: s.Base, End: s.End, Epochs: s.Epochs, Size: s.Size, CRC32C: s.CRC32C}
			usable = v.Tiered && !v.Compacted
		}
		part, known, err := p.servedPart(ctx, v, row)
		if err != nil {
			return row, part, err
		}
		if d.Tier == tierNone { // the offsets around the gap may have been given up since the backup
			part.End = min(part.End, d.End)
			if d.From > v.LogStart {
				part.Base = max(part.Base, d.From)
			}
			part.Epochs = plan.SegmentLineage(row.Epochs, part.Base, part.End)
		}
		if !usable || !known || row.Base != s.Base || part.End <= max(part.Base, v.LogStart) {
			return row, part, errOtherVersion(v)
		}
		return row, part, nil
	}
	return s, s, tiers.E(tiers.Conflict, opRestore, v.Place, "offsets [%d,%d) are not known to be lost", s.Base, s.End)
}

func readMeta(stream io.Reader) (*remote.SegmentMeta, error) {
	var size uint32
	if err := binary.Read(stream, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	raw, err := io.ReadAll(io.LimitReader(stream, min(int64(size), remote.MaxMetaSize)))
	if err != nil {
		return nil, err
	}
	return remote.DecodeMeta(raw)
}

// readSegments passes the batches of a stream to write, after the metadata m of its first segment was read.
// It stops once they exceed row, and returns the last producer snapshot.
func readSegments(
	stream io.Reader, m *remote.SegmentMeta, row tiers.RemoteSegment, write func([]byte) error,
) (out salvaged, producers []byte, _ error) {
	var b bytes.Buffer
	for out.size+m.Segment.Size <= row.Size && m.Segment.End <= row.End {
		aborted, err := local.DecodeTxnIndex(m.TxnIndex)
		out.aborted, producers = append(out.aborted, aborted...), m.Producers
		for records := (&io.LimitedReader{R: stream, N: m.Segment.Size}); records.N > 0 && err == nil; {
			if err = readBatch(&b, records); err == nil {
				out.size, out.crc = out.size+int64(b.Len()), remote.UpdateCRC32C(out.crc, b.Bytes())
				err = write(b.Bytes())
			}
		}
		if err != nil {
			return out, nil, err
		}
		if m, err = readMeta(stream); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return out, nil, err
		}
	}
	return out, producers, nil
}

func readBatch(b *bytes.Buffer, r io.Reader) error {
	b.Reset()
	if _, err := io.CopyN(b, r, batch.HeaderSize); err != nil {
		return err
	}
	h, err := batch.Parse(b.Bytes())
	if err == nil {
		_, err = io.CopyN(b, r, h.Size()-batch.HeaderSize)
	}
	return err
}
