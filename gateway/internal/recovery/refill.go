package recovery

// A bucket that is newer than its backup can still have lost objects that the backup has. No partition may open without
// them, so a recovery first copies them back. It takes only what the newest metadata needs, because the backup also has
// objects that were deleted on purpose.

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// Refill has the objects that the bucket needs and only the backup has.
type Refill struct {
	from    surveyed
	objects []remote.Object // in the order of their keys
	next    []string        // the operator's steps if nothing else must be done
}

// FindRefill returns nil if a choice has nothing to copy from the backup.
func (s *Survey) FindRefill(ctx context.Context, c Choice) (*Refill, error) {
	refused := c.Action == Refuse && c.Refusal != NeedsEmptyDatabase
	if refused || c.FromBackup || s.Backup.State != Round || s.Bucket.State != Live && s.Bucket.State != Bare {
		return nil, nil
	}
	lacking := map[string]remote.Object{}
	for _, prefix := range []string{remote.TopicsPrefix, remote.WALPrefix} {
		if err := s.addLacking(ctx, prefix, lacking); err != nil {
			return nil, err
		}
	}
	if len(lacking) == 0 {
		return nil, nil
	}
	keys, err := s.neededSegments(ctx, lacking)
	if err != nil {
		return nil, err
	}
	inWAL, err := s.neededInWAL(ctx)
	if err != nil {
		return nil, err
	}
	keys = slices.Compact(slices.Sorted(slices.Values(append(keys, inWAL...))))
	r := &Refill{from: s.backup}
	for _, key := range keys {
		if o, ok := lacking[key]; ok {
			r.objects = append(r.objects, o)
		}
	}
	if len(r.objects) == 0 {
		return nil, nil
	}
	var steps Plan
	s.addSteps(&steps, Choice{Action: Start}, s.memberIDs())
	r.next = steps.Next
	return r, nil
}

// addLacking adds the objects below a prefix that the backup has and the bucket lacks.
func (s *Survey) addLacking(ctx context.Context, prefix string, lacking map[string]remote.Object) error {
	for o, err := range s.backup.List(ctx, remote.ListOptions{Prefix: prefix}) {
		if err != nil {
			return unreachable(s.backup.url, err)
		}
		lacking[o.Key] = o
	}
	for o, err := range s.bucket.List(ctx, remote.ListOptions{Prefix: prefix}) {
		if err != nil {
			return unreachable(s.bucket.url, err)
		}
		delete(lacking, o.Key)
	}
	return nil
}

// neededInWAL returns the keys of the missing objects that the newest index of the WAL uses. An older one can name
// objects that an erasure has released since.
func (s *Survey) neededInWAL(ctx context.Context) ([]string, error) {
	commits, err := wal.Recover(ctx, s.bucket)
	if err != nil {
		return nil, unreachable(s.bucket.url, err)
	}
	store, ok := s.store.(control.SealStore)
	if !ok || s.Bucket.Age != compare.Older {
		return commits.Lacking(), nil
	}
	checkpoint, entries, err := store.ReadWAL(ctx, 0)
	if err != nil {
		return nil, err
	}
	stored, err := commits.FromStore(ctx, s.bucket, checkpoint, entries)
	if err != nil {
		return nil, err
	}
	return cmp.Or(stored, commits).Lacking(), nil
}

// newestRows visits the rows of the newer of the database and the bucket's metadata, and returns the rest of that
// state. The state is empty if neither is known to be current.
func (s *Survey) newestRows(ctx context.Context, visit func(tiers.RemoteSegment)) (control.State, error) {
	if s.Database == DatabaseUsable && s.Bucket.Age != compare.Newer {
		return s.state, s.eachRow(ctx, visit)
	}
	st, journal, err := control.ReadJournal(ctx, s.bucket)
	if err != nil || len(journal.Damaged)+len(journal.Missing) > 0 || s.store != nil && s.Bucket.Age == compare.Older {
		return control.State{}, unreachable(s.bucket.url, err)
	}
	for _, row := range st.Segments {
		visit(row)
	}
	return st, nil
}

// neededSegments returns the keys of the lacking segments that have a row, or that lie within a gap between the rows.
func (s *Survey) neededSegments(ctx context.Context, lacking map[string]remote.Object) (keys []string, _ error) {
	served, named := map[history][]seal.Range{}, map[history][]tiers.RemoteSegment{}
	st, err := s.newestRows(ctx, func(row tiers.RemoteSegment) {
		if row.State != tiers.CopyFinished {
			return
		}
		h := history{row.Partition, row.Gen}
		served[h] = extend(served[h], seal.Range{From: row.Base, End: row.End})
		if lacking[remote.SegmentKey(row)].Key != "" || lacking[remote.MetaKey(row)].Key != "" {
			named[h] = append(named[h], row)
		}
	})
	if err != nil {
		return nil, err
	}
	gaps := map[history][]seal.Range{}
	for _, t := range st.Topics {
		if t.Deleted() || t.Configs["remote.storage.enable"] == "false" {
			continue
		}
		for _, p := range t.Partitions {
			h := history{tiers.PartitionID{Topic: t.ID, Index: p.Index}, p.Gen}
			for _, row := range named[h] {
				if row.End > p.LogStart {
					keys = append(keys, remote.SegmentKey(row), remote.MetaKey(row))
				}
			}
			if !s.mayRewrite(t) { // otherwise the backup's version can have removed records
				gaps[h] = s.gapsBetween(served[h], h.id, p)
			}
		}
	}
	within, err := s.withinGaps(ctx, maps.Keys(lacking), gaps, partitionsOf(st))
	return append(keys, within...), err
}

func (s *Survey) mayRewrite(t control.Topic) bool {
	policy, own := t.Configs[topicconfig.CleanupPolicy]
	if !own {
		policy = s.site.Defaults[topicconfig.CleanupPolicy]
	}
	return strings.Contains(policy, "compact") || t.Configs[control.Rewritten] != ""
}

// gapsBetween returns the offsets that are known to have been uploaded, and that have no row.
func (s *Survey) gapsBetween(served []seal.Range, id tiers.PartitionID, p control.Partition) []seal.Range {
	uploaded := seal.Range{From: p.LogStart}
	for _, r := range served {
		uploaded.End = max(uploaded.End, r.End)
	}
	if p.Seal.Sealed() && !p.Seal.Switching() { // the WAL releases only what was uploaded
		uploaded.End = max(uploaded.End, s.inWAL[id].From)
	}
	return without([]seal.Range{uploaded}, slices.Concat(served, p.Seal.Lost))
}

// withinGaps returns the keys of the backup's segments that overlap no row, so that they override no accepted loss.
func (s *Survey) withinGaps(
	ctx context.Context, lacking iter.Seq[string], gaps map[history][]seal.Range,
	partitions map[tiers.PartitionID]control.Partition,
) (keys []string, _ error) {
	for key := range lacking {
		name, foreign := remote.ParseKey(key)
		open := gaps[history{name.Partition, name.Gen}]
		if foreign != nil || len(open) == 0 || name.Base >= open[len(open)-1].End {
			continue
		}
		m, err := s.backup.readMeta(ctx, remote.MetaKey(name.Segment()))
		if err != nil {
			return nil, err
		}
		if m == nil {
			continue
		}
		needed := seal.Range{From: max(m.Segment.Base, partitions[name.Partition].LogStart), End: m.Segment.End}
		if needed.From < needed.End && len(without([]seal.Range{needed}, open)) == 0 {
			keys = append(keys, remote.SegmentKey(m.Segment), remote.MetaKey(m.Segment))
		}
	}
	return keys, nil
}

// Describe adds the copy to the plan of a recovery from the refilled bucket.
func (r *Refill) Describe(p *Plan) {
	objects := human.Count(len(r.objects), "object")
	for i, f := range p.Found {
		if f.Store == "bucket" && f.State == "intact" {
			p.Found[i] = Finding{f.Store, "damaged", fmt.Sprintf("it lacks %s that the backup has", objects)}
		}
	}
	if p.Action == Refuse {
		return
	}
	summary := "copy " + objects + " from the backup to the bucket"
	if p.Summary == "" {
		p.Summary, p.Next = summary, r.next
		return
	}
	p.Summary = summary + "; then " + strings.Replace(p.Summary, "change nothing", "change nothing else", 1)
}
