package partition

// A poll's worker reads the committed offset and then the records, like any reader. It cannot
// reach the loop's state, so its result is only a proposal (H3).

import (
	"bytes"
	"context"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
)

// reader is the part of an Owner that a poll may use.
type reader interface {
	View() *View
	Read(ctx context.Context, r ReadRequest) (ReadResult, error)
	ListOffset(ctx context.Context, ts int64, iso Isolation, current tiers.LeaderEpoch) (OffsetAt, error)
}

// firstPiece is the size of a poll's first read. Later reads are larger, so that a small poll is
// cheap and a large poll needs few reads.
const firstPiece = 64 << 10

// pollJob reads for a poll.
type pollJob struct {
	tokens  tokens // as of the start of the poll
	id      Identity
	ticket  uint64
	request PollRequest
	caller  context.Context //nolint:containedctx // cancels the read when the caller stops waiting
}

func (j pollJob) point() Point { return Point{"poll.read", j.id.Name, tiers.NoOffset} }

// pollDone is the outcome of a pollJob.
type pollDone struct {
	pollJob
	found
	err error
}

// found holds the records and offsets that a worker has read for a poll.
type found struct {
	records []Record
	epoch   tiers.LeaderEpoch // leader epoch of the last record
	stored  tiers.Offset      // committed offset; NoOffset if absent or not needed
	from    tiers.Offset      // noLimit until it is known
	next    tiers.Offset
	skipped int64
}

func (j pollJob) run(ctx context.Context, t tools) outcome {
	ctx, cancel := context.WithTimeout(ctx, pollReadTimeout)
	defer cancel()
	defer context.AfterFunc(j.caller, cancel)()
	f, err := j.begin(ctx, t)
	if err == nil {
		err = j.gather(ctx, t, &f)
	}
	return pollDone{j, f, err}
}

// begin resolves the start offset. It loads the View after the committed offset, so the View is
// at least as new as the committer's.
func (j pollJob) begin(ctx context.Context, t tools) (f found, err error) {
	f.stored, f.from = tiers.NoOffset, noLimit
	if j.request.From == PollNext || j.request.Commit {
		if f.stored, err = t.registry.Progress(ctx, j.id.ID, j.id.Gen, j.request.Group); err != nil {
			return f, tiers.E(tiers.Other, "poll", j.id.Name.String(), "read the committed offset of group %q: %w", j.request.Group, err)
		}
	}
	v := t.log.View()
	switch j.request.From {
	case PollNext:
		err = j.resumeCommitted(&f, v)
	case PollOffset:
		f.from = j.request.Offset
	case PollTime:
		var at OffsetAt
		at, err = t.log.ListOffset(ctx, j.request.Time, ReadCommitted, tiers.NoEpoch)
		if f.from = at.Offset; at.Offset == tiers.NoOffset {
			f.from = v.LastStable
		}
	case PollFirst:
		f.from = v.LogStart
	case PollLast:
		f.from = max(v.LogStart, v.LastStable-tiers.Offset(j.request.Count))
	}
	return f, err
}

// resumeCommitted starts at the committed offset, or at the log start if retention has passed it.
func (j pollJob) resumeCommitted(f *found, v *View) error {
	f.from = max(f.stored, v.LogStart)
	switch {
	case f.stored > v.LogEnd:
		return tiers.E(tiers.OffsetOutOfRange, "poll", j.id.Name.String(),
			"the committed offset of group %q is %d, beyond the log end offset %d: commit an offset from %d to %d, or delete the committed offset to read from the start", j.request.Group, f.stored, v.LogEnd, v.LogStart, v.LogEnd)
	case f.stored != tiers.NoOffset:
		f.skipped = int64(f.from - f.stored)
	}
	return nil
}

// gather reads until it reaches the request's limits or the end of the log. After an error it
// returns the records read so far, and the next poll reports the error.
func (j pollJob) gather(ctx context.Context, t tools, f *found) error {
	f.next = f.from
	b := recordCollector{found: f, place: j.id.Name.String(), count: j.request.Count, bytes: j.request.MaxBytes, decoder: batch.NewDecoder(0), scan: t.scan}
	for piece := min(firstPiece, b.bytes); ; piece = min(4*piece, b.bytes) {
		res, err := t.log.Read(ctx, ReadRequest{
			From: f.next, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch, MaxBytes: piece, MinOne: len(f.records) == 0, Isolation: ReadCommitted,
		})
		full := false
		if err == nil {
			full, err = b.fill(ctx, res)
		}
		if err != nil && len(f.records) > 0 {
			full, err = true, nil
		}
		if err != nil || full || len(res.Records) == 0 {
			return err
		}
	}
}

// recordCollector collects records up to a poll's limits.
type recordCollector struct {
	*found
	place        string
	count, bytes int // remaining capacity; the first record always fits
	decoder      *batch.Decoder
	scan         func(context.Context) (done func(), err error)
}

// fill adds the visible records of res until the bag is full.
func (b *recordCollector) fill(ctx context.Context, res ReadResult) (full bool, err error) {
	for rest := res.Records; len(rest) > 0 && !full; {
		h, err := batch.Parse(rest)
		if err != nil {
			return false, tiers.E(tiers.Other, "poll", b.place, "parse the batch after offset %d: %w", b.next, err)
		}
		one := rest[:min(h.Size(), int64(len(rest)))]
		rest = rest[len(one):]
		if !h.Control() && !hidden(h, res.Aborted) {
			if full, err = b.add(ctx, h, one); err != nil {
				return false, b.unreadable(h, err)
			}
		}
		if !full {
			b.next = h.Next()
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
	before, count, bytesLeft := *b.found, b.count, b.bytes
	err = b.decoder.Records(one, func(r Record) bool {
		if r.Offset >= b.next {
			full = !b.take(r)
		}
		return !full
	})
	if err != nil {
		*b.found, b.count, b.bytes = before, count, bytesLeft
		return false, err
	}
	if len(b.records) > len(before.records) {
		b.epoch = h.LeaderEpoch
	}
	return full, nil
}

// take copies a record into the bag, and reports whether it fit.
func (b *recordCollector) take(r Record) bool {
	size := len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += len(h.Key) + len(h.Value)
	}
	if b.count == 0 || size > b.bytes && len(b.records) > 0 {
		return false
	}
	r.Key, r.Value, r.Headers = bytes.Clone(r.Key), bytes.Clone(r.Value), slices.Clone(r.Headers)
	for i := range r.Headers {
		r.Headers[i].Value = bytes.Clone(r.Headers[i].Value)
	}
	b.records, b.next = append(b.records, r), r.Offset+1
	b.count, b.bytes = b.count-1, b.bytes-size
	return true
}
