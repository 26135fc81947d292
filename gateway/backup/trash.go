package backup

// Lost trash is reported apart from the faults, because it prevents no promotion, move or import.

import (
	"context"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/needed"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// keepManifests is keep for the manifests of the trash (BACKUP-4).
func (a *attempt) keepManifests(r *rebuild.Reading, have list) error {
	var vanished []string
	for _, e := range have.under(trash.Prefix) {
		if a.objects.find(e.Key) == nil {
			vanished = append(vanished, e.Key)
		}
	}
	keys, err := r.Manifests(a.source.time(), vanished)
	a.addLostTrash(keys, have)
	return err
}

// keepTrash is keep for their segments. It reads only the manifests that can name a vanished object, and those
// that no round has committed yet. The reading can precede the objects that were kept for a live log.
func (a *attempt) keepTrash(ctx context.Context, r *rebuild.Reading, have, committed, kept list) error {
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
	keys, err := r.LostTrash(ctx, a.source.time(), func(m trash.Range) bool {
		return committed.find(m.Key()) == nil || slices.ContainsFunc(vanished[m.Partition], m.Overlaps)
	})
	keys = slices.DeleteFunc(keys, func(key string) bool { return kept.find(key) != nil })
	a.addLostTrash(keys, have)
	return err
}

// spareTrash returns the late segments that the attempt must leave out, and whether it keeps others. The WAL can stand
// in for a segment of a live log, but not for one that a manifest names. Such a segment stays if the target had it
// before the attempt, because the commit log was then listed after its upload. Otherwise it sets lateTrash, so that
// another attempt follows.
func (a *attempt) spareTrash(late []tiers.RemoteSegment, had list) (rest []tiers.RemoteSegment, spared bool) {
	for _, s := range late {
		manifests := a.objects.under(trash.PartitionPrefix(s.Partition))
		trashed := slices.ContainsFunc(manifests, func(e *entry) bool { return trash.MayName(e.Key, s) })
		if trashed && had.find(remote.SegmentKey(s)) != nil {
			spared = true
			continue
		}
		rest, a.lateTrash = append(rest, s), a.lateTrash || trashed
	}
	return rest, spared
}

// addLostTrash reports sorted keys as lost, and keeps those that the target has.
func (a *attempt) addLostTrash(keys []string, have list) {
	var kept list
	for _, key := range keys {
		if e := have.find(key); e != nil && !e.Spare {
			kept = append(kept, e)
		}
	}
	a.objects, a.lostTrash = merge(a.objects, kept), append(a.lostTrash, keys...)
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
	return s.LostTrash(ctx, s.Source.time(), needed.AllTrash)
}
