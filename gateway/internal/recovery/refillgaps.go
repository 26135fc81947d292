package recovery

// The backup can have lost records in other objects than the bucket had: in a shorter segment, in the sources of a
// merge, or in its WAL. They return as segments without a row, and a rebuild then judges them like any other. No
// checksum shows that they are the lost ones, so this leaves out what erasure or compaction may have changed since.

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
	"github.com/strandline-io/strandline/gateway/internal/promotion"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/gateway/internal/walpack"
	"github.com/strandline-io/strandline/gateway/storedlog"
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// packed is a segment that gets a new ID. Its records are read again for the copy: from the backup's WAL, or else
// from source.
type packed struct {
	log     walpack.Log
	source  remote.Object
	segment tiers.RemoteSegment
}

// CoverLosses adds what the backup has of the offsets that a plan names as lost, or that follow its logs. It reports
// whether there is any.
func (r *Refill) CoverLosses(ctx context.Context, p *Plan) (added bool, _ error) {
	losses := slices.Concat(p.Lost, p.Unconfirmed, r.possibleTails(p))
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
	if len(p.Lost)+len(p.Unconfirmed) > 0 { // no tail is in the WAL
		if err := walpack.Verify(ctx, topics); err != nil {
			return false, unreachable(r.from.url, err)
		}
	}
	before := len(r.objects)
	for _, l := range losses {
		if err := r.coverLoss(ctx, l, topics[l.Topic]); err != nil {
			return false, unreachable(r.from.url, err)
		}
	}
	err = r.dropDamaged(ctx)
	return len(r.objects) > before, err
}

// tailEnd is the end of a Loss that stands for whatever follows a log.
const tailEnd = math.MaxInt64

// possibleTails returns the offsets that follow each classic log of a rebuild, if the backup has segments of it that
// the bucket lacks. Nothing else shows the loss of a segment that was uploaded after the last snapshot.
func (r *Refill) possibleTails(p *Plan) (tails []Loss) {
	if p.Rebuild == nil {
		return nil
	}
	lastBase := map[tiers.PartitionID]tiers.Offset{}
	for key := range r.lacking {
		if name, foreign := remote.ParseKey(key); foreign == nil {
			lastBase[name.Partition] = max(lastBase[name.Partition], name.Base)
		}
	}
	for _, log := range p.Rebuild.Partitions {
		base, lacking := lastBase[tiers.PartitionID{Topic: log.ID, Index: log.Index}]
		if lacking && log.Seal == nil && (base >= log.LogStart || log.LogStart == log.LogEnd) {
			tails = append(tails, Loss{Topic: log.Topic, Partition: log.Index, Start: log.LogEnd, End: tailEnd})
		}
	}
	return tails
}

// coverLoss adds what a topic of the backup, which may be nil, has of a loss.
func (r *Refill) coverLoss(ctx context.Context, l Loss, stored *storedlog.Topic) error {
	i := slices.IndexFunc(r.newest.Topics, func(t control.Topic) bool { return t.Name == l.Topic })
	if i < 0 || stored == nil {
		return nil
	}
	t := r.newest.Topics[i]
	if t.ID != stored.ID || int(l.Partition) >= min(len(t.Partitions), len(stored.Logs)) {
		return nil
	}
	p, log := t.Partitions[l.Partition], walpack.Log{Log: stored.Logs[l.Partition]}
	removed, err := r.removals(log.ID, p)
	if err != nil || p.Gen != log.Gen {
		return err
	}
	pieces := slices.DeleteFunc(slices.Collect(log.Pieces(l.Start, l.End)), func(piece remoteindex.Piece) bool {
		s := piece.Segment
		left := without([]seal.Range{{From: piece.From, End: piece.End}}, removed.in(s.CopierEpoch, s.Epochs))
		return len(left) == 0 || l.End == tailEnd && r.isDiscarded(s, p)
	})
	var inWAL []seal.Range
	if l.End != tailEnd {
		inWAL = without(log.InWAL(l.Start, l.End), removed.in(log.RegisteredEpoch(), nil))
	}
	if len(pieces)+len(inWAL) == 0 {
		return nil
	}
	if isRewritten(t.Configs) || isRewritten(stored.Overrides) {
		r.decline(l, log, "which may have been erased or redacted since; "+importAdvice)
		return nil
	}
	compacted := compacts(t.Configs, r.site.Defaults) || compacts(stored.Overrides, stored.Defaults)
	if compacted {
		pieces, inWAL = r.withoutCompacted(l, log, pieces, inWAL)
	}
	known := len(r.objects)
	for _, piece := range pieces {
		s := piece.Segment
		whole := []seal.Range{{From: s.Base, End: s.End}}
		if !slices.Equal(without(whole, removed.in(s.CopierEpoch, s.Epochs)), whole) {
			r.decline(l, log, "in a segment with records that were given up; once the nodes run, restore them with "+
				"`strandline bucket copy '"+r.from.url+"' --repair` before you accept a loss")
		} else if err := r.addSegment(ctx, log, s); err != nil && !isDamage(err) {
			return err
		}
	}
	for _, part := range inWAL {
		if err := r.addFromWAL(ctx, t, log, part); err != nil && !isDamage(err) {
			return err
		}
	}
	if len(r.objects) > known && r.merged[log.ID] && !compacted && l.End != tailEnd {
		r.unproven = union(r.unproven, []string{t.Name})
	}
	if len(r.objects) > known && l.End == tailEnd && pieces[0].Segment.CopierEpoch < p.Epoch {
		r.declined.Notes = append(r.declined.Notes, fmt.Sprintf("the records of %s/%d from offset %d return from the "+
			"backup; if an unclean election has discarded them, nothing shows that", l.Topic, l.Partition, l.Start))
	}
	return nil
}

const importAdvice = "`strandline import --from-bucket` restores them as a new topic"

// withoutCompacted leaves out the backup's records in place of a lost rewrite. Their tombstones and abort markers may
// have expired, so deleted keys and aborted records would return. Neither expires before a snapshot has the rewrite
// (CMP-K7). A tail is therefore safe, as is everything if no snapshot has followed the round.
func (r *Refill) withoutCompacted(
	l Loss, log walpack.Log, pieces []remoteindex.Piece, inWAL []seal.Range,
) ([]remoteindex.Piece, []seal.Range) {
	if l.End == tailEnd || r.predatesRound {
		return pieces, inWAL
	}
	doubtful := without([]seal.Range{{End: math.MaxInt64}}, r.asUploaded[history{log.ID, log.Gen}])
	kept := slices.DeleteFunc(slices.Clone(pieces), func(piece remoteindex.Piece) bool {
		whole := []seal.Range{{From: piece.Segment.Base, End: piece.Segment.End}}
		return !slices.Equal(without(whole, doubtful), whole)
	})
	keptInWAL := without(inWAL, doubtful)
	if len(kept) < len(pieces) || !slices.Equal(keptInWAL, inWAL) {
		r.decline(l, log, "which may have been compacted since; "+importAdvice)
	}
	return kept, keptInWAL
}

// isDiscarded reports whether the newest metadata shows that a segment beyond the end of a log has left it. Only a
// later leader can have discarded it, and metadata from before the round cannot show that.
func (r *Refill) isDiscarded(s tiers.RemoteSegment, p control.Partition) bool {
	return r.unfinished[s.ID] == tiers.DeleteStarted || s.CopierEpoch < p.Epoch && !r.predatesRound
}

// decline tells the operator that the backup has records of a loss, and why they are not copied.
func (r *Refill) decline(l Loss, log walpack.Log, why string) {
	if l.End != tailEnd {
		r.declined.Notes = union(r.declined.Notes, []string{fmt.Sprintf("the backup has records of %s, %s", l, why)})
		return
	}
	l.End = log.Truth.Bound
	line := fmt.Sprintf("%s, unless a disk has them; the backup has records of them, %s", l, why)
	r.declined.Unknown = union(r.declined.Unknown, []string{line})
}

// isRewritten reports whether a topic has had changes that compaction would not repeat on older records (CMP-K14).
func isRewritten(settings map[string]string) bool { return settings[control.Rewritten] != "" }

func compacts(settings, defaults map[string]string) bool {
	return strings.Contains(cmp.Or(settings[topicconfig.CleanupPolicy], defaults[topicconfig.CleanupPolicy]), "compact")
}

func isDamage(err error) bool {
	return errors.Is(err, remote.ErrChecksum) || errors.Is(err, remote.ErrNotFound)
}

// addSegment gives the copy a new ID if a leader has yet to delete the objects of the old one.
func (r *Refill) addSegment(ctx context.Context, log walpack.Log, s tiers.RemoteSegment) error {
	if _, doomed := r.unfinished[s.ID]; !doomed {
		r.add(remote.SegmentKey(s), remote.MetaKey(s))
		return nil
	}
	source := remote.Object{Key: remote.SegmentKey(s), Size: s.Size, CRC32C: s.CRC32C}
	if damaged, err := r.isDamaged(ctx, source); damaged || err != nil {
		return err
	}
	m, err := log.Meta(ctx, s)
	if err != nil {
		return err
	}
	return r.addPacked(ctx, packed{source: source}, m)
}

func (r *Refill) addFromWAL(ctx context.Context, t control.Topic, log walpack.Log, offsets seal.Range) error {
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
	if stored, err := r.isStored(ctx, *s); stored || err != nil { // by an earlier run
		return err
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

// isStored reports whether the bucket has both objects of a segment.
func (r *Refill) isStored(ctx context.Context, s tiers.RemoteSegment) (bool, error) {
	if _, err := r.site.Bucket.Stat(ctx, remote.MetaKey(s)); err != nil {
		return false, unlessMissing(err)
	}
	records, err := r.site.Bucket.Stat(ctx, remote.SegmentKey(s))
	return records.Size == s.Size, unlessMissing(err)
}

func unlessMissing(err error) error {
	if errors.Is(err, remote.ErrNotFound) {
		return nil
	}
	return err
}

// removals describes the records that a partition has given up or replaced, and that a backup may still have.
type removals struct {
	givenUp       []seal.Range // in any epoch
	losses        []acceptedloss.Loss
	continuations []acceptedloss.Continuation
}

// lossDocument returns the body of a state's record of accepted losses and continuations, or nil.
func lossDocument(st control.State) []byte {
	for _, d := range st.Documents {
		if d.Kind == acceptedloss.Kind {
			return d.Body
		}
	}
	return nil
}

func (r *Refill) removals(id tiers.PartitionID, p control.Partition) (out removals, _ error) {
	recorded, err := acceptedloss.Decode(lossDocument(r.newest))
	if err != nil {
		return out, err
	}
	out.givenUp = slices.Concat(p.Seal.Lost, r.gapRows[history{id, p.Gen}])
	out.losses = slices.DeleteFunc(recorded.Losses, func(l acceptedloss.Loss) bool { return !l.Of(id, p.Gen) })
	out.continuations = acceptedloss.ByHistory(recorded.Continuations)[acceptedloss.History{ID: id, Gen: p.Gen}]
	promoted, err := promotion.Of(r.newest)
	for _, tail := range promoted.Tails { // a lost upload still shows that earlier leaders' records there are gone
		if tail.Partition() == id && tail.Gen == p.Gen {
			out.continuations = append(out.continuations, acceptedloss.Continuation{At: tail.End - 1, Epoch: tail.Epoch})
		}
	}
	return out, err
}

// in returns the offsets at which the log of an epoch's leader has such records. A loss does not apply to the
// records of a later epoch, which have reused its offsets. If lineage is nil, every loss applies.
func (r removals) in(leader tiers.LeaderEpoch, lineage tiers.Lineage) []seal.Range {
	ranges := slices.Clone(r.givenUp)
	for _, l := range r.losses {
		if len(lineage) == 0 || lineage.EpochFor(max(l.From, lineage[0].Start)) <= l.Epoch {
			ranges = append(ranges, seal.Range{From: l.From, End: l.End})
		}
	}
	for _, c := range r.continuations {
		if leader < c.Epoch {
			ranges = append(ranges, seal.Range{From: c.At, End: math.MaxInt64})
		}
	}
	return ranges
}
