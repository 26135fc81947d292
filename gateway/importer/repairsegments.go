package importer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/internal/walpack"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Segments restores the ranges of a partition that verification has found unreadable in the bucket. It returns
// the offsets of the restored segments, and the reason for each range that remains.
func (r *Repair) Segments(
	ctx context.Context, p tiers.TopicPartition, unreadable []client.Unreadable, progress func(string),
) (restored []Range, failures []error) {
	o := &offering{api: r.api, partition: p, progress: progress, trusted: r.Trusted}
	if t := r.topics[p.Topic]; t != nil && int(p.Partition) < len(t.Logs) {
		o.log.Log = t.Logs[p.Partition]
	}
	for _, u := range joinWALDamage(unreadable) {
		if u.Tier != "local" {
			o.restore(ctx, u)
		}
	}
	return o.restored, o.failures
}

// joinWALDamage joins adjacent ranges of the WAL, because each repair uploads a segment. It moves them to the end,
// because a WAL is released only after the segments before it are whole.
func joinWALDamage(unreadable []client.Unreadable) []client.Unreadable {
	var others, inWAL []client.Unreadable
	for _, u := range unreadable {
		switch n := len(inWAL); {
		case u.Tier != "wal":
			others = append(others, u)
		case n > 0 && inWAL[n-1].End == u.From:
			inWAL[n-1].End = u.End
		default:
			inWAL = append(inWAL, u)
		}
	}
	return append(others, inWAL...)
}

// offering is the repair of one partition.
type offering struct {
	api       *client.Client
	partition tiers.TopicPartition
	log       walpack.Log // empty if the backup lacks the partition
	progress  func(string)
	trusted   bool
	known     []client.Segment // those of the node, once admit has needed them

	restored []Range
	failures []error
}

// run is a range of offsets that the backup has without a gap: first in segments, and then in its WAL.
type run struct {
	seal.Range
	segments []tiers.RemoteSegment
	inWAL    seal.Range
}

// runs returns what the backup has of [from, end). Unless join is set, each run has one segment or only the WAL.
func (o *offering) runs(from, end tiers.Offset, join bool) (runs []run) {
	if o.log.Log == nil {
		return nil
	}
	extend := func(r seal.Range) *run {
		if n := len(runs); !join || n == 0 || runs[n-1].End != r.From {
			runs = append(runs, run{Range: r})
		}
		last := &runs[len(runs)-1]
		last.End = r.End
		return last
	}
	for p := range o.log.Pieces(from, end) {
		last := extend(seal.Range{From: p.From, End: p.End})
		last.segments = append(last.segments, p.Segment)
	}
	for _, r := range o.log.InWAL(from, end) {
		extend(r).inWAL = r
	}
	return runs
}

func (o *offering) restore(ctx context.Context, u client.Unreadable) {
	at, end := tiers.Offset(u.From), tiers.Offset(u.End)
	lacks := func(to tiers.Offset) {
		if at < to {
			o.failures = append(o.failures, fmt.Errorf("the backup lacks offsets [%d,%d)", at, to))
		}
	}
	oneRow := u.Tier == "remote" // it may have been merged from several of the backup's segments
	for i, r := range o.runs(at, end, oneRow) {
		if o.log.Truth.Start < r.From {
			lacks(r.From)
		}
		at = r.End
		if err := o.admit(ctx, r); err != nil {
			o.fail(r.Range, err)
			continue
		}
		if oneRow && i > 0 { // the node must find what the previous run has left of the segment
			_, _ = o.api.Verify(ctx, o.partition.Topic, o.partition.Partition, client.Verify{From: int64(r.From) - 1})
		}
		if oneRow || len(r.segments) > 0 {
			o.offer(ctx, r.Range, func(w io.Writer) error { return o.write(ctx, w, r) })
		} else {
			o.offerEachPacked(ctx, r.inWAL)
		}
	}
	lacks(end)
}

var errUntrusted = errors.New("the backup may be from another history than the nodes'; if all that is lost was " +
	"written before any restore or recovery, repeat with --trust-backup, which --topic can limit")

// admit returns an error if a run may be from another history, which can have used the same leader epochs (N14). The
// key of a segment is random, so one that the node knows is its own.
func (o *offering) admit(ctx context.Context, r run) (err error) {
	if o.trusted {
		return nil
	}
	if o.known == nil {
		if o.known, err = o.api.Segments(ctx, o.partition.Topic, o.partition.Partition); err != nil {
			return err
		}
	}
	isUnknown := func(s tiers.RemoteSegment) bool {
		key := remote.SegmentKey(s)
		return !slices.ContainsFunc(o.known, func(k client.Segment) bool { return k.Key == key })
	}
	if r.inWAL.From < r.inWAL.End || slices.ContainsFunc(r.segments, isUnknown) {
		return errUntrusted
	}
	return nil
}

func (o *offering) write(ctx context.Context, w io.Writer, r run) error {
	if err := o.log.WriteSegments(ctx, w, r.segments); err != nil || r.inWAL.From == r.inWAL.End {
		return err
	}
	for p, err := range o.log.WALSegments(ctx, r.inWAL) {
		if err == nil {
			_, err = io.Copy(w, p.Reader())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (o *offering) offerEachPacked(ctx context.Context, r seal.Range) {
	for p, err := range o.log.WALSegments(ctx, r) {
		if err != nil {
			o.fail(r, err)
			return
		}
		o.offer(ctx, seal.Range{From: r.From, End: min(p.End, r.End)}, func(w io.Writer) error {
			_, err := io.Copy(w, p.Reader())
			return err
		})
		r.From = p.End
	}
}

func (o *offering) offer(ctx context.Context, r seal.Range, write func(io.Writer) error) {
	o.progress(fmt.Sprintf("restoring offsets [%d,%d)", r.From, r.End))
	body, w := io.Pipe()
	go func() { _ = w.CloseWithError(write(w)) }() // it returns nil
	err := o.api.RepairSegment(ctx, o.partition.Topic, o.partition.Partition, body)
	if err = errors.Join(err, body.Close()); err != nil {
		o.fail(r, err)
		return
	}
	o.restored = append(o.restored, Range{int64(r.From), int64(r.End)})
}

func (o *offering) fail(r seal.Range, err error) {
	o.failures = append(o.failures, fmt.Errorf("offsets [%d,%d) were not restored: %w", r.From, r.End, err))
}
