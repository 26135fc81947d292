package backup

// Lost trash is reported apart from the faults, because it prevents no promotion, move or import.

import (
	"context"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// lackingTrash returns the keys that the selected trash of a reading needs at a time, and that its listing lacks.
func lackingTrash(
	ctx context.Context, r *rebuild.Reading, listed list, at time.Time, selected func(trash.Range) bool,
) (keys []string, _ error) {
	segments, err := r.Trash(ctx, at, selected)
	for _, s := range segments {
		keys = append(keys, remote.SegmentKey(s), remote.MetaKey(s))
	}
	keys = slices.DeleteFunc(keys, func(key string) bool { return listed.find(key) != nil })
	slices.Sort(keys)
	return slices.Compact(keys), err
}

// keepTrash is keep for the trash (BACKUP-4). It reads only the manifests that can name a vanished object.
func (a *attempt) keepTrash(ctx context.Context, r *rebuild.Reading, have list) error {
	if len(a.objects.under(trash.Prefix)) == 0 {
		return nil
	}
	vanished := map[tiers.PartitionID][]tiers.RemoteSegment{}
	for _, e := range have.under(remote.TopicsPrefix) {
		if e.Spare || a.objects.find(e.Key) != nil {
			continue
		}
		if f := have.find(strings.TrimSuffix(e.Key, path.Ext(e.Key)) + ".meta").facts(); f != nil {
			vanished[f.Segment.Partition] = append(vanished[f.Segment.Partition], f.Segment)
		}
	}
	keys, err := lackingTrash(ctx, r, a.objects, a.source.time(), func(m trash.Range) bool {
		return slices.ContainsFunc(vanished[m.Partition], m.Overlaps)
	})
	var kept list
	for _, key := range keys {
		if e := have.find(key); e != nil && !e.Spare {
			kept, a.lostTrash = append(kept, e), append(a.lostTrash, key)
		}
	}
	a.objects = merge(a.objects, kept)
	return err
}

// time returns the time of the source's state.
func (s *Source) time() time.Time {
	if s.Backup != nil {
		return s.Backup.At
	}
	return time.Now()
}

// lostTrash returns the keys that the trash lacks in s and in a second reading of b, which a node may be emptying.
func lostTrash(ctx context.Context, b remote.Bucket, s *State) ([]string, error) {
	first, err := s.lackingTrash(ctx)
	if err != nil || len(first) == 0 {
		return []string{}, err
	}
	if s, err = Read(ctx, b, nil, nil); err != nil {
		return nil, err
	}
	second, err := s.lackingTrash(ctx)
	return common(first, second), err
}

func (s *State) lackingTrash(ctx context.Context) ([]string, error) {
	all, err := listSource(ctx, s.Source, stages()[1], nil)
	if err != nil {
		return nil, err
	}
	return lackingTrash(ctx, s.Reading, merge(all.fresh), s.Source.time(), func(trash.Range) bool { return true })
}
