// Package search finds the committed records of a partition that match a filter.
//
// A search advances in steps. Each step reads a bounded number of bytes and returns the range that is
// left, so a caller can show progress, stop at any time and keep to a budget, and the node holds no state
// between steps.
package search

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Request is one step of a search.
type Request struct {
	Filter
	From, To    tiers.Offset // the range [From, To), which may exceed the log
	OldestFirst bool
	Count       int   // the step ends with this many matches
	MaxBytes    int64 // or once it has read this many bytes
	Preview     int   // keys, values and headers are cut to this size

	Inspector *Inspector // has the condition, if there is one
	Decode    bool
}

// Result is the outcome of a step.
type Result struct {
	Matches  []Match      // in the order of the search
	From, To tiers.Offset // the range that is left
	// Reached is the timestamp of the last record in search order that the step examined, or -1. It
	// lets a caller merge partitions by time.
	Reached            int64
	Bytes, BucketBytes int64 // of the batches that the step read, in all and from the bucket
	Unexamined         client.Unexamined
}

// StepTime is how long a step with a condition begins to read further batches.
const StepTime = 5 * time.Second

const (
	firstPiece = 16 << 10
	maxPiece   = 1 << 20
	// windowBytes is the intended size of a window of a backward search.
	windowBytes = 2 << 20
	// maxDecodedBytes limits the JSON of one value, before it is cut to the preview.
	maxDecodedBytes = 4 << 20
)

// errWide ends the scan of a window that is far larger than intended.
var errWide = errors.New("the window is too wide")

type step struct {
	Request
	result  Result
	log     *partition.Owner
	view    *partition.View // at the start of the step
	matcher matcher
	decoder *batch.Decoder
	began   time.Time
}

// Step continues a search. It always makes progress, for which it may read beyond MaxBytes by a few
// batches. It fails with HistoryChanged if the log is replaced meanwhile.
func Step(ctx context.Context, log *partition.Owner, r Request) (Result, error) {
	s := &step{Request: r, log: log, view: log.View(), matcher: newMatcher(r.Filter), decoder: batch.NewDecoder(0)}
	if s.view.Err != nil {
		return Result{}, s.view.Err
	}
	s.result.Reached, s.began = -1, time.Now()
	err := s.narrow(ctx)
	switch {
	case err != nil:
	case r.OldestFirst:
		err = s.forward(ctx)
	default:
		err = s.backward(ctx)
	}
	s.result.From, s.result.To = s.From, max(s.From, s.To)
	return s.result, err
}

// narrow limits the range to the log, and to the offsets at which the time range begins and ends.
func (s *step) narrow(ctx context.Context) error {
	s.From, s.To = max(s.From, s.view.LogStart), min(s.To, s.view.LastStable)
	offsetAt := func(timestamp int64) (tiers.Offset, error) {
		at, err := s.log.ListOffset(ctx, timestamp, partition.ReadCommitted, tiers.NoEpoch)
		if at.Offset == tiers.NoOffset {
			return s.view.LastStable, err
		}
		return at.Offset, err
	}
	if s.Since != nil && s.From < s.To {
		first, err := offsetAt(*s.Since)
		if err != nil {
			return err
		}
		s.From = max(s.From, first)
	}
	if s.Until != nil && s.From < s.To {
		end, err := offsetAt(*s.Until)
		if err != nil {
			return err
		}
		s.To = min(s.To, end)
	}
	return nil
}

func (s *step) done() bool {
	slow := s.Inspector.where != nil && s.result.Bytes > 0 && time.Since(s.began) > StepTime
	return s.From >= s.To || len(s.result.Matches) >= s.Count || s.result.Bytes >= s.MaxBytes || slow
}

// match returns nil unless the record satisfies the filter and the condition.
func (s *step) match(r batch.Record, missed *client.Unexamined) (*Match, error) {
	if !s.matcher.admits(r) {
		return nil, nil
	}
	hasText := s.matcher.findsText(r)
	if !hasText && !s.Decode {
		return nil, nil
	}
	if matches, err := s.Inspector.Matches(r, missed); !matches {
		return nil, err
	}
	var decoded *client.Decoded
	if s.Decode {
		decoded = s.Inspector.ShowRecord(r, maxDecodedBytes)
	}
	if !hasText && (decoded == nil || !s.matcher.hasText([]byte(decoded.JSON))) {
		return nil, nil
	}
	return new(matchOf(r, decoded, s.Preview)), nil
}

func (s *step) forward(ctx context.Context) error {
	for piece := firstPiece; !s.done(); piece = min(4*piece, maxPiece) {
		_, next, err := s.read(ctx, s.From, piece, func(r batch.Record) error {
			if len(s.result.Matches) == s.Count {
				return nil
			}
			s.result.Reached = r.Timestamp
			m, err := s.match(r, &s.result.Unexamined)
			if m != nil {
				s.result.Matches = append(s.result.Matches, *m)
			}
			return err
		})
		if err != nil {
			return err
		}
		if s.From = next; len(s.result.Matches) == s.Count {
			s.From = s.result.Matches[s.Count-1].Offset + 1
		}
	}
	return nil
}

// backward reads windows of offsets that end where the previous one began, because a log can only be
// read forwards. Offsets do not predict bytes, so each window's size determines the next one's width.
func (s *step) backward(ctx context.Context) error {
	target := min(windowBytes, max(1, s.MaxBytes/4))
	for width, end := tiers.Offset(s.Count), s.To; !s.done() || s.To == end && s.From < s.To; {
		before := s.result.Bytes
		err := s.window(ctx, s.To-min(width, s.To-s.From), 2*target)
		switch size := s.result.Bytes - before; {
		case errors.Is(err, errWide):
			width = max(1, min(width, s.To-s.From)/8)
		case err != nil:
			return err
		case size < target/2:
			width = 2 * min(width, s.To)
		}
	}
	return nil
}

// window adds the matches in [from, To), newest first, and lowers To. It includes the whole of the first
// batch, which the next window would otherwise read again.
func (s *step) window(ctx context.Context, from tiers.Offset, limit int64) error {
	var found []Match
	// missed[i] counts the records between found[i-1] and found[i], because those before the first match that is
	// kept are left to the next step.
	missed := make([]client.Unexamined, 1)
	wanted, oldest, before := s.Count-len(s.result.Matches), int64(-1), s.result.Bytes
	for at, piece := from, firstPiece; at < s.To; piece = min(2*piece, maxPiece) {
		if s.result.Bytes-before > limit {
			return errWide
		}
		first, next, err := s.read(ctx, at, piece, func(r batch.Record) error {
			if oldest < 0 {
				oldest = r.Timestamp
			}
			m, err := s.match(r, &missed[len(found)])
			if m != nil {
				excess := max(0, len(found)+1-wanted)
				found, missed = append(found[excess:], *m), append(missed[excess:], client.Unexamined{})
			}
			return err
		})
		if err != nil {
			return err
		}
		from, at = min(from, first), next
	}
	if s.To = max(from, s.From); len(found) == wanted {
		s.To, oldest, missed = found[0].Offset, found[0].Timestamp, missed[1:]
	}
	for _, m := range missed {
		s.result.Unexamined.Add(m)
	}
	if oldest >= 0 {
		s.result.Reached = oldest
	}
	slices.Reverse(found)
	s.result.Matches = append(s.result.Matches, found...)
	return nil
}

// read reads about size bytes at an offset, and visits the committed records of those batches that are
// in the step's range. It returns the offsets that the batches cover.
func (s *step) read(
	ctx context.Context, at tiers.Offset, size int, visit func(batch.Record) error,
) (first, next tiers.Offset, err error) {
	res, err := s.log.Read(ctx, partition.ReadRequest{
		From: at, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch, Isolation: partition.ReadCommitted,
		MaxBytes: int(max(1, min(int64(size), s.MaxBytes-s.result.Bytes))), MinOne: true,
	})
	switch start := s.log.View().LogStart; {
	case res.View != nil && res.View.History != s.view.History:
		return 0, 0, tiers.E(tiers.HistoryChanged, "search", "", "the log was replaced during the search: start again")
	case tiers.KindOf(err) == tiers.OffsetOutOfRange && at < start: // retention has overtaken the search
		s.From = max(s.From, start)
		return at, start, nil
	case err != nil:
		return 0, 0, err
	case len(res.Records) == 0:
		return at, s.To, nil
	}
	if s.result.Bytes += int64(len(res.Records)); res.Remote {
		s.result.BucketBytes += int64(len(res.Records))
	}
	first = at
	var stopped error
	examine := func(r batch.Record) bool {
		stopped = cmp.Or(visit(r), ctx.Err()) // a condition can take long
		return stopped == nil
	}
	for b, err := range batch.Split(res.Records) {
		if err == nil && b.BaseOffset < s.To && !b.Control() && !aborted(b.Header, res.Aborted) {
			err = s.decode(b, examine)
		}
		if stopped != nil {
			return 0, 0, stopped
		}
		if err != nil {
			return 0, 0, tiers.E(tiers.CorruptMessage, "search", "", "read the batch at offset %d: %w", max(at, next), err)
		}
		first, next = min(first, b.BaseOffset), b.Next()
	}
	return first, next, context.Cause(ctx)
}

func (s *step) decode(b batch.Batch, visit func(batch.Record) bool) error {
	if !batch.VerifyCRC(b.Bytes) {
		return errors.New("the batch does not match its checksum")
	}
	return s.decoder.Records(b.Bytes, func(r batch.Record) bool {
		return r.Offset < s.From || r.Offset < s.To && visit(r)
	})
}

func aborted(h batch.Header, transactions []local.AbortedTxn) bool {
	return h.Transactional() && slices.ContainsFunc(transactions, func(t local.AbortedTxn) bool {
		return t.ProducerID == h.ProducerID && t.First <= h.BaseOffset && h.BaseOffset <= t.Last
	})
}
