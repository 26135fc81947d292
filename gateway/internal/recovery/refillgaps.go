package recovery

// The backup can have lost records in other objects than the bucket had: in a shorter segment, in the sources of a
// merge, or in its WAL. They return as segments without a row, and a rebuild then judges them like any other. No
// checksum shows that they are the lost ones, so this leaves out every topic whose records can be rewritten.

import (
	"context"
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

// packed is a segment that is made from the backup's WAL. Its records are read again for the copy.
type packed struct {
	log     *storedlog.Log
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
		if t.ID != stored.ID || int(l.Partition) >= len(t.Partitions) || r.site.mayRewrite(t) {
			continue
		}
		if err := r.cover(ctx, t, log, seal.Range{From: l.Start, End: l.End}); err != nil {
			return false, unreachable(r.from.url, err)
		}
	}
	r.sort()
	return len(r.objects) > before, nil
}

func (s Site) mayRewrite(t control.Topic) bool {
	policy, own := t.Configs[topicconfig.CleanupPolicy]
	if !own {
		policy = s.Defaults[topicconfig.CleanupPolicy]
	}
	return strings.Contains(policy, "compact") || t.Configs[control.Rewritten] != ""
}

func (r *Refill) cover(ctx context.Context, t control.Topic, log *storedlog.Log, lost seal.Range) error {
	p := t.Partitions[log.ID.Index]
	removed, err := r.removals(log.ID, p)
	if err != nil || p.Gen != log.Gen {
		return err
	}
	for piece := range log.Pieces(lost.From, lost.End) {
		if removed.spares(piece.Segment) {
			r.add(remote.SegmentKey(piece.Segment), remote.MetaKey(piece.Segment))
		}
	}
	for _, part := range without(log.InWAL(lost.From, lost.End), removed.givenUp) {
		for next, err := range log.WALSegments(ctx, part) {
			if err != nil {
				return err
			}
			m := *next.Meta
			if !p.Seal.Sealed() || m.Segment.Epochs.Last() != p.Seal.Epoch || !removed.spares(m.Segment) {
				break
			}
			m.Segment.ID, m.Segment.CreatedAt = tiers.SegmentID(uuid.New()), r.from.Backup.At
			m.Cluster, m.TopicName, m.Lineage = r.newest.Cluster, t.Name, p.Seal.Truth(p.LogStart, m.Segment.End).Lineage
			if err := r.addPacked(ctx, log, &m); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *Refill) addPacked(ctx context.Context, log *storedlog.Log, m *remote.SegmentMeta) error {
	encoded, err := remote.EncodeMeta(m)
	if err != nil {
		return err
	}
	s := m.Segment
	meta, err := r.metadata.Put(ctx, remote.MetaKey(s), remote.BytesBody(encoded), remote.PutOptions{})
	records := remote.Object{Key: remote.SegmentKey(s), Size: s.Size, CRC32C: s.CRC32C, HasCRC: true}
	r.objects, r.packed[records.Key], r.packed[meta.Key] = append(r.objects, records, meta), packed{log, s}, packed{log, s}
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

// spares reports whether a segment has none of those records.
func (r removals) spares(s tiers.RemoteSegment) bool {
	givenUp := func(g seal.Range) bool { return g.From < s.End && s.Base < g.End }
	replaced := func(c acceptedloss.Continuation) bool { return s.CopierEpoch < c.Epoch && c.At < s.End }
	return !slices.ContainsFunc(r.givenUp, givenUp) && !slices.ContainsFunc(r.continuations, replaced)
}
