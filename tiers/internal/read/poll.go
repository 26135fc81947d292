package read

import (
	"bytes"
	"context"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
)

// PollFrom selects a poll's start position.
type PollFrom uint8

// The start positions of a poll.
const (
	PollNext   PollFrom = iota // at the committed offset, or at the log start if there is none
	PollOffset                 // at PollRequest.Offset
	PollTime                   // at the first record that is not older than PollRequest.Time
	PollFirst                  // at the log start
	PollLast                   // at the last PollRequest.Count records
)

// PollRequest selects the records to poll.
type PollRequest struct {
	Group    string // owner of the committed offset; required by PollNext and Commit
	From     PollFrom
	Offset   tiers.Offset
	Time     int64 // milliseconds since 1970
	Count    int   // maximum number of records
	Last     int   // for PollLast, the number of records to go back if it exceeds Count
	MaxBytes int   // limit on keys, values and headers; the first record may exceed it
	Commit   bool  // commit the offset before returning records
}

// CheckPoll validates a request.
func CheckPoll(r PollRequest, place string) error {
	const op = "poll"
	switch {
	case r.From > PollLast:
		return tiers.E(tiers.InvalidRequest, op, place, "the request has the unknown value %d for where to start reading", r.From)
	case r.Group == "" && (r.From == PollNext || r.Commit):
		return tiers.E(tiers.InvalidRequest, op, place,
			`a consumer or group name is required to read from or commit an offset: set one, or use the strategy "first"`)
	case r.Count < 1:
		return tiers.E(tiers.InvalidRequest, op, place, "the record limit must be at least 1, not %d", r.Count)
	case r.MaxBytes < 1:
		return tiers.E(tiers.InvalidRequest, op, place, "the byte limit must be at least 1, not %d", r.MaxBytes)
	case r.Offset < 0:
		return tiers.E(tiers.InvalidRequest, op, place, "offset %d must not be negative", r.Offset)
	case r.Time < 0:
		return tiers.E(tiers.InvalidRequest, op, place, "timestamp %d must not be negative", r.Time)
	}
	return nil
}

// FirstPiece is the size of a poll's first read. Later reads are larger, so that a small poll is
// cheap and a large poll needs few reads.
const FirstPiece = 64 << 10

// Found holds the records and offsets that a worker has read for a poll.
type Found struct {
	Records []batch.Record
	Epoch   tiers.LeaderEpoch // leader epoch of the last record
	Stored  tiers.Offset      // committed offset; NoOffset if absent or not needed
	From    tiers.Offset      // view.NoLimit until it is known
	Next    tiers.Offset
	Skipped int64
}

// Poll reads the records of a poll. stored is the group's committed offset, which the caller must
// have read before the call, so that the View is at least as new as the committer's.
func (rd *Reader) Poll(ctx context.Context, r PollRequest, stored tiers.Offset) (f Found, err error) {
	f.Stored = stored
	if r.From == PollTime || r.From == PollNext && stored > rd.Latest().LogEnd {
		if err := rd.SyncEnd(ctx, "poll"); err != nil {
			return f, err
		}
	}
	v := rd.Latest()
	switch r.From {
	case PollNext:
		err = resumeCommitted(&f, v, r)
	case PollOffset:
		f.From = r.Offset
	case PollTime:
		var at OffsetAt
		at, err = rd.ListOffset(ctx, r.Time, ReadCommitted, tiers.NoEpoch)
		if f.From = at.Offset; at.Offset == tiers.NoOffset {
			f.From = v.LastStable
		}
	case PollFirst:
		f.From = v.LogStart
	case PollLast:
		f.From, err = rd.StartOfLast(ctx, v, max(r.Count, r.Last))
	}
	if err == nil {
		err = rd.gather(ctx, r, &f)
	}
	return f, err
}

// resumeCommitted starts at the committed offset, or at the log start if retention has passed it.
func resumeCommitted(f *Found, v *view.View, r PollRequest) error {
	f.From = max(f.Stored, v.LogStart)
	switch {
	case f.Stored > v.LogEnd:
		return tiers.E(tiers.OffsetOutOfRange, "poll", v.Place,
			"the committed offset of group %q is %d, beyond the log end offset %d: commit an offset from %d to %d, or delete the committed offset to read from the start", r.Group, f.Stored, v.LogEnd, v.LogStart, v.LogEnd)
	case f.Stored != tiers.NoOffset:
		f.Skipped = int64(f.From - f.Stored)
	}
	return nil
}

// gather reads until it reaches the request's limits or the end of the log. After an error it
// returns the records read so far, and the next poll reports the error.
func (rd *Reader) gather(ctx context.Context, r PollRequest, f *Found) error {
	f.Next = f.From
	b := recordCollector{Found: f, place: rd.Place, count: r.Count, bytes: r.MaxBytes, decoder: batch.NewDecoder(0), scan: rd.Disk.Scan}
	for piece := min(FirstPiece, b.bytes); ; piece = min(4*piece, b.bytes) {
		res, err := rd.Read(ctx, Request{
			From: f.Next, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch, MaxBytes: piece, MinOne: len(f.Records) == 0, Isolation: ReadCommitted,
		})
		full := false
		if err == nil {
			full, err = b.fill(ctx, res)
		}
		if err != nil && len(f.Records) > 0 {
			full, err = true, nil
		}
		if err != nil || full || len(res.Records) == 0 {
			return err
		}
	}
}

// recordCollector collects records up to a poll's limits.
type recordCollector struct {
	*Found
	place        string
	count, bytes int // remaining capacity; the first record always fits
	decoder      *batch.Decoder
	scan         func(context.Context) (done func(), err error)
}

// fill adds the visible records of res until the bag is full.
func (b *recordCollector) fill(ctx context.Context, res Result) (full bool, err error) {
	for rest := res.Records; len(rest) > 0 && !full; {
		h, err := batch.Parse(rest)
		if err != nil {
			return false, tiers.E(tiers.Other, "poll", b.place, "parse the batch after offset %d: %w", b.Next, err)
		}
		one := rest[:min(h.Size(), int64(len(rest)))]
		rest = rest[len(one):]
		if !h.Control() && !hidden(h, res.Aborted) {
			if full, err = b.add(ctx, h, one); err != nil {
				return false, b.unreadable(h, err)
			}
		}
		if !full {
			b.Next = h.Next()
		}
	}
	return full || b.count == 0 || b.bytes <= 0, nil
}

// unreadable adds to a permanent error how the consumer can skip the batch.
func (b *recordCollector) unreadable(h batch.Header, err error) error {
	if tiers.KindOf(err) == tiers.TimedOut {
		return err
	}
	return tiers.E(tiers.Other, "poll", b.place, "cannot read offsets [%d,%d): %w (to skip them, commit offset %d)", h.BaseOffset, h.Next(), err, h.Next())
}

// hidden reports whether the batch belongs to one of the aborted transactions.
func hidden(h batch.Header, txns []local.AbortedTxn) bool {
	return h.Transactional() && slices.ContainsFunc(txns, func(t local.AbortedTxn) bool {
		return t.ProducerID == h.ProducerID && t.First <= h.BaseOffset && h.BaseOffset <= t.Last
	})
}

// add adds the records of one batch, starting at offset next. It adds none if the batch is corrupt.
func (b *recordCollector) add(ctx context.Context, h batch.Header, one []byte) (full bool, err error) {
	if !batch.VerifyCRC(one) {
		return false, tiers.E(tiers.CorruptMessage, "check batch", "", "the batch does not match its checksum")
	}
	if h.Codec() != batch.None { // decompression can use a lot of memory
		done, err := b.scan(ctx)
		if err != nil {
			return false, err
		}
		defer done()
	}
	before, count, bytesLeft := *b.Found, b.count, b.bytes
	err = b.decoder.Records(one, func(r batch.Record) bool {
		if r.Offset >= b.Next {
			full = !b.take(r)
		}
		return !full
	})
	if err != nil {
		*b.Found, b.count, b.bytes = before, count, bytesLeft
		return false, err
	}
	if len(b.Records) > len(before.Records) {
		b.Epoch = h.LeaderEpoch
	}
	return full, nil
}

// take copies a record into the bag, and reports whether it fit.
func (b *recordCollector) take(r batch.Record) bool {
	size := len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += len(h.Key) + len(h.Value)
	}
	if b.count == 0 || size > b.bytes && len(b.Records) > 0 {
		return false
	}
	r.Key, r.Value, r.Headers = bytes.Clone(r.Key), bytes.Clone(r.Value), slices.Clone(r.Headers)
	for i := range r.Headers {
		r.Headers[i].Value = bytes.Clone(r.Headers[i].Value)
	}
	b.Records, b.Next = append(b.Records, r), r.Offset+1
	b.count, b.bytes = b.count-1, b.bytes-size
	return true
}
