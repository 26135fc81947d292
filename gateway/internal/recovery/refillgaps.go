package recovery

// The backup can have lost records in other objects than the bucket had: in a shorter segment, in the sources of a
// merge, or in its WAL. They return as segments without a row, and a rebuild then judges them like any other. No
// checksum shows that they are the lost ones, so this leaves out every topic whose records can be rewritten.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/acceptedloss"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/gateway/storedlog"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// packed is a segment that gets a new ID. Its records are read again for the copy: from the backup's WAL, or else
// from source.
type packed struct {
	log     *storedlog.Log
	source  remote.Object
	segment tiers.RemoteSegment
}

// CoverLosses adds what the backup has of the offsets that a plan names as lost, and reports whether there is any.
func (r *Refill) CoverLosses(ctx context.Context, p *Plan) (added bool, _ error) {
	losses := slices.Concat(p.Lost, p.Unconfirmed)
	if len(losses) == 0 {
		return false, nil
	}
	state, err := backup.Read(ctx, r.site.Backup, nil, nil)
	if err != nil {
		return false, unreachable(r.from.url, err)
	}
	topics, err := state.Topics()
	if err != nil {
		return false, err
	}
	before := len(r.objects)
	for _, l := range losses {
		i := slices.IndexFunc(r.newest.Topics, func(t control.Topic) bool { return t.Name == l.Topic })
		stored := topics[l.Topic]
		if i < 0 || stored == nil || int(l.Partition) >= len(stored.Logs) {
			continue
		}
		t, log := r.newest.Topics[i], stored.Logs[l.Partition]
		rewritten := mayRewrite(t.Configs, r.site.Defaults) || mayRewrite(stored.Overrides, stored.Defaults)
		if t.ID != stored.ID || int(l.Partition) >= len(t.Partitions) || rewritten {
			continue
		}
		known := len(r.objects)
		if err := r.cover(ctx, t, log, seal.Range{From: l.Start, End: l.End}); err != nil {
			return false, unreachable(r.from.url, err)
		}
		if len(r.objects) > known && r.merged[log.ID] && !slices.Contains(r.unproven, t.Name) {
			r.unproven = append(r.unproven, t.Name)
		}
	}
	r.sort()
	return len(r.objects) > before, nil
}

func mayRewrite(settings, defaults map[string]string) bool {
	policy := cmp.Or(settings[topicconfig.CleanupPolicy], defaults[topicconfig.CleanupPolicy])
	return strings.Contains(policy, "compact") || settings[control.Rewritten] != ""
}

// cover adds what the backup has of a lost range. The parts that are damaged there remain lost.
func (r *Refill) cover(ctx context.Context, t control.Topic, log *storedlog.Log, lost seal.Range) error {
	p := t.Partitions[log.ID.Index]
	removed, err := r.removals(log.ID, p)
	if err != nil || p.Gen != log.Gen {
		return err
	}
	for piece := range log.Pieces(lost.From, lost.End) {
		s := piece.Segment
		whole := []seal.Range{{From: s.Base, End: s.End}}
		if !slices.Equal(without(whole, removed.in(s.CopierEpoch)), whole) {
			continue
		}
		if err := r.addSegment(ctx, log, s); err != nil && !isDamage(err) {
			return err
		}
	}
	for _, part := range without(log.InWAL(lost.From, lost.End), removed.in(log.RegisteredEpoch())) {
		if err := r.addFromWAL(ctx, t, log, part); err != nil && !isDamage(err) {
			return err
		}
	}
	return nil
}

func isDamage(err error) bool {
	return errors.Is(err, remote.ErrChecksum) || errors.Is(err, remote.ErrNotFound)
}

// addSegment gives the copy a new ID if a leader has yet to finish the deletion of the old one.
func (r *Refill) addSegment(ctx context.Context, log *storedlog.Log, s tiers.RemoteSegment) error {
	if !r.deleting[s.ID] {
		r.add(remote.SegmentKey(s), remote.MetaKey(s))
		return nil
	}
	m, err := log.Meta(ctx, s)
	if err != nil {
		return err
	}
	return r.addPacked(ctx, packed{source: remote.Object{Key: remote.SegmentKey(s), Size: s.Size, CRC32C: s.CRC32C}}, m)
}

func (r *Refill) addFromWAL(ctx context.Context, t control.Topic, log *storedlog.Log, offsets seal.Range) error {
	p := t.Partitions[log.ID.Index]
	for next, err := range log.WALSegments(ctx, offsets) {
		if err != nil || !p.Seal.Sealed() || next.Meta.Segment.Epochs.Last() != p.Seal.Epoch {
			return err
		}
		m := next.Meta
		m.Cluster, m.TopicName, m.Segment.CreatedAt = r.newest.Cluster, t.Name, r.from.Backup.At
		m.Lineage = p.Seal.Truth(p.LogStart, m.Segment.End).Lineage
		if err := r.addPacked(ctx, packed{log: log}, m); err != nil {
			return err
		}
	}
	return nil
}

// addPacked derives the segment's ID from its content, so that a repeat completes an interrupted copy.
func (r *Refill) addPacked(ctx context.Context, p packed, m *remote.SegmentMeta) error {
	s := &m.Segment
	s.ID = tiers.SegmentID(uuid.NewSHA1(uuid.Nil, fmt.Appendf(nil, "%s %d %d", remote.SegmentKey(*s), s.End, s.CRC32C)))
	if _, added := r.packed[remote.SegmentKey(*s)]; added {
		return nil
	}
	encoded, err := remote.EncodeMeta(m)
	if err != nil {
		return err
	}
	meta, err := r.metadata.Put(ctx, remote.MetaKey(*s), remote.BytesBody(encoded), remote.PutOptions{})
	records := remote.Object{Key: remote.SegmentKey(*s), Size: s.Size, CRC32C: s.CRC32C, HasCRC: true}
	p.segment = *s
	r.objects, r.packed[records.Key], r.packed[meta.Key] = append(r.objects, records, meta), p, p
	return err
}

// removals describes the records that a partition has given up or replaced, and that a backup may still have.
type removals struct {
	givenUp       []seal.Range
	continuations []acceptedloss.Continuation
}

func (r *Refill) removals(id tiers.PartitionID, p control.Partition) (out removals, _ error) {
	var body []byte
	for _, d := range r.newest.Documents {
		if d.Kind == acceptedloss.Kind {
			body = d.Body
		}
	}
	losses, err := acceptedloss.Decode(body)
	if err != nil {
		return out, err
	}
	out.givenUp = slices.Concat(p.Seal.Lost, r.gapRows[history{id, p.Gen}])
	for _, l := range losses {
		if l.Of(id, p.Gen) {
			out.givenUp = append(out.givenUp, seal.Range{From: l.From, End: l.End})
		}
	}
	all, err := acceptedloss.Continuations(body)
	out.continuations = slices.DeleteFunc(all, func(c acceptedloss.Continuation) bool { return !c.Of(id, p.Gen) })
	return out, err
}

// in returns the offsets at which the log of an epoch's leader has such records.
func (r removals) in(epoch tiers.LeaderEpoch) []seal.Range {
	ranges := slices.Clone(r.givenUp)
	for _, c := range r.continuations {
		if epoch < c.Epoch {
			ranges = append(ranges, seal.Range{From: c.At, End: math.MaxInt64})
		}
	}
	return ranges
}
