package repair

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

// A backup can be older than an erasure, so its records must prove that they are the lost ones. For a
// segment that still has its row, they must have that row's checksum, and the upload fails if a rewrite
// replaces the row meanwhile. Offsets without a row, and parts of a segment, are restored only in a log that is
// neither compacted nor erased, and without the records whose loss was accepted.

const opRestore = "restore segment"

// Removals describes the records that have left a log which is never rewritten.
type Removals struct {
	GivenUp []local.Range // their loss was accepted
	// Reassigned has each leader epoch in which the log has continued after a rollback, with the offset from which
	// the uploads of earlier leaders have other records.
	Reassigned []tiers.EpochStart
}

func (r Removals) overrule(s tiers.RemoteSegment, h batch.Header) bool {
	return slices.ContainsFunc(r.Reassigned, func(c tiers.EpochStart) bool {
		return s.CopierEpoch < c.Epoch && h.Next() > c.Start
	})
}

func (r Removals) givenUpIn(s tiers.RemoteSegment) (lost givenUp) {
	for _, g := range r.GivenUp {
		if g.From < s.End && s.Base < g.To {
			lost = append(lost, g)
		}
	}
	return lost
}

// FromBackup replaces one lost segment of a partition, or as much of it as a backup has. The stream has consecutive
// segments that overlap it: for each, the size of its metadata object in four bytes, that object, and its records.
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
	removed, err := p.Removals(ctx, v)
	if err != nil {
		return err
	}
	if s := first.Segment; len(p.lostIn(v, s)) == 0 && overlapsAny(p.WALDamage(), local.Range{From: s.Base, To: s.End}) {
		return p.restoreWAL(ctx, v, stream, first, removed)
	}
	return p.restoreSegment(ctx, v, stream, first, removed)
}

func (p *Pass) restoreSegment(
	ctx context.Context, v *view.View, stream io.Reader, first *remote.SegmentMeta, removed Removals,
) error {
	row, part, err := p.lostRow(ctx, v, first.Segment)
	if err != nil {
		return err
	}
	out, err := v.Files.NewCleaned(part.Base, part.End, p.NewID())
	if err != nil {
		return err
	}
	defer out.Close()
	served := local.Range{From: v.LogStart, To: part.End}
	got, err := readSegments(stream, first, row, served, removed, func(h batch.Header, b []byte) error {
		if h.Next() <= part.Base {
			return nil
		}
		return out.Append(b)
	})
	if tiers.KindOf(err) == tiers.StorageFailed {
		return err
	} else if err != nil {
		return tiers.E(tiers.InvalidRequest, opRestore, v.Place, "%w", err)
	}
	got.aborted = abortedWithin(got.aborted, local.Range{From: part.Base, To: part.End})
	f, err := out.Finish(got.aborted)
	if err != nil {
		return err
	}
	store := func(like tiers.RemoteSegment, f *local.SegmentFiles) error {
		f.Producers = p.openTxns(v).Recorded(got.last, got.producers)
		if f.Producers == nil {
			f.Producers = p.producersAt(ctx, v, like)
		}
		if _, _, err := p.lostRow(ctx, p.Latest(), first.Segment); err != nil { // an erase request may have begun
			return err
		}
		err := p.Upload(ctx, v, like, f)
		if err == nil {
			p.repaired(local.Range{From: like.Base, To: like.End}, "restored the remote segment from a backup")
		}
		return err
	}
	lost := removed.givenUpIn(part)
	if got.equals(row) && (row.State == tiers.CopyFinished || len(lost) == 0) {
		return store(part, f)
	}
	if err := p.admitPart(ctx, v, row, part, got, len(lost) > 0); err != nil {
		return err
	}
	part.Base, part.End = max(part.Base, got.run.From), got.run.To
	part.Epochs = plan.SegmentLineage(row.Epochs, part.Base, part.End)
	r := segmentRecords{
		ReaderAt: f.Log, size: f.Segment.Size, offsets: local.Range{From: part.Base, To: part.End},
		aborted: got.aborted, indexed: true,
	}
	var found salvaged
	if len(lost) > 0 {
		r.givenUp, r.lineage = lost, part.Epochs
		if found, err = r.salvage(ctx, nil); err != nil {
			return err
		}
	}
	return r.rewrite(ctx, v, p.NewID(), found, func(_ *local.Cleaned, f *local.SegmentFiles) error {
		if p.Latest().Compacted {
			return errOtherVersion(v)
		}
		return store(part, f)
	})
}

// admitPart returns an error unless records that lack the checksum of a lost segment may take its place. A new leader
// or a merge can upload a longer segment than the one in the backup. Its other offsets remain unreadable. hasLoss means
// that a recorded loss explains why the segment was smaller.
func (p *Pass) admitPart(
	ctx context.Context, v *view.View, row, served tiers.RemoteSegment, got offered, hasLoss bool,
) error {
	short, sizeKnown := got.run.To < served.End, row.Size != tiers.StandInSize && !hasLoss
	switch {
	case v.Compacted, got.flawed, got.run.To <= max(got.run.From, served.Base, v.LogStart):
		return errOtherVersion(v)
	case row.State != tiers.CopyFinished: // no tier has a segment
		return nil
	case sizeKnown && (got.size >= row.Size || !short && got.run.From <= row.Base && served.End == row.End):
		return errOtherVersion(v) // the same offsets have other bytes, as after an earlier compaction
	case short && row.HasAborted && got.producers == nil:
		return errOtherVersion(v) // nothing would show which of its transactions the lost markers abort
	}
	_, err := p.Cache.Bucket().Stat(ctx, remote.SegmentKey(row))
	if errors.Is(err, remote.ErrNotFound) {
		return nil
	}
	return cmp.Or(err, errOtherVersion(v)) // the damaged object may have records that the backup lacks
}

func errOtherVersion(v *view.View) error {
	return tiers.E(tiers.Conflict, opRestore, v.Place, "the backup's records may differ from the lost ones, because "+
		"of compaction, an erasure or an election; `strandline import --from-bucket` restores them as a new topic")
}

// lostRow returns the description of the lost segment that begins with s, and the part of it that the log lacks.
func (p *Pass) lostRow(
	ctx context.Context, v *view.View, s tiers.RemoteSegment,
) (row, part tiers.RemoteSegment, _ error) {
	lost := p.lostIn(v, s)
	if len(lost) == 0 {
		return s, s, tiers.E(tiers.Conflict, opRestore, v.Place, "offsets [%d,%d) are not known to be lost", s.Base, s.End)
	}
	d := lost[0]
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
	if !usable || !known || part.End <= max(part.Base, v.LogStart) {
		return row, part, errOtherVersion(v)
	}
	return row, part, nil
}

// lostIn returns the lost segments and the gaps between segments that overlap s.
func (p *Pass) lostIn(v *view.View, s tiers.RemoteSegment) []Damage {
	return slices.DeleteFunc(p.Damage.Current(v), func(d Damage) bool {
		return d.Tier == tierLocal || !d.overlaps(s.Base, s.End)
	})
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

// offered is what a stream has of a lost segment. Its checksum includes any discarded end of that segment.
type offered struct {
	salvaged
	run       local.Range         // from the first batch that is served to the last
	flawed    bool                // those batches leave out some offsets, or one is corrupt
	producers []byte              // the snapshot at the end of run, if it is known
	last      tiers.RemoteSegment // whose snapshot that is
}

// readSegments passes the batches of a stream that belong to row, and begin below served.To, to write. The metadata
// m of the first segment has been read. The row's epochs can be wrong below served.From, the log start.
func readSegments(
	stream io.Reader, m *remote.SegmentMeta, row tiers.RemoteSegment, served local.Range, removed Removals,
	write func(batch.Header, []byte) error,
) (out offered, _ error) {
	var b bytes.Buffer
	for next := row.Base; m.Segment.Base < row.End; {
		aborted, err := local.DecodeTxnIndex(m.TxnIndex)
		if err != nil {
			return out, err
		}
		from := next
		for records := (&io.LimitedReader{R: stream, N: m.Segment.Size}); records.N > 0; {
			h, err := readBatch(&b, records)
			if err != nil {
				return out, err
			}
			foreign := h.Next() > served.From && row.Epochs.EpochFor(h.Last()) != h.LeaderEpoch
			if h.BaseOffset < next || h.Next() > row.End || foreign || removed.overrule(m.Segment, h) {
				continue
			}
			next, out.size, out.crc = h.Next(), out.size+h.Size(), remote.UpdateCRC32C(out.crc, b.Bytes())
			if h.BaseOffset >= served.To {
				continue
			}
			out.extend(h, b.Bytes())
			if records.N == 0 && m.Segment.End <= served.To {
				out.last, out.producers = m.Segment, m.Producers
			}
			if err := write(h, b.Bytes()); err != nil {
				return out, err
			}
		}
		out.aborted = append(out.aborted, abortedWithin(aborted, local.Range{From: from, To: next})...)
		if m, err = readMeta(stream); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return out, err
		}
	}
	return out, nil
}

func (o *offered) extend(h batch.Header, b []byte) {
	if o.run.To == 0 {
		o.run = local.Range{From: h.BaseOffset, To: h.BaseOffset}
	}
	o.flawed = o.flawed || h.BaseOffset != o.run.To || !batch.VerifyCRC(b)
	o.run.To, o.producers = h.Next(), nil
}

func readBatch(b *bytes.Buffer, r io.Reader) (h batch.Header, err error) {
	b.Reset()
	if _, err := io.CopyN(b, r, batch.HeaderSize); err != nil {
		return h, err
	}
	if h, err = batch.Parse(b.Bytes()); err == nil {
		_, err = io.CopyN(b, r, h.Size()-batch.HeaderSize)
	}
	return h, err
}
