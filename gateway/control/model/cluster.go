package model

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

var (
	_ control.ClusterStore = (*Store)(nil)
	_ control.EpochSkipper = (*Store)(nil)
)

// ReadCluster implements control.ClusterStore.
func (s *Store) ReadCluster(ctx context.Context) (r control.ClusterRecord, err error) {
	err = s.do(ctx, "read cluster record", func() error {
		r = s.record
		r.Body, r.Rev, r.Now = bytes.Clone(r.Body), s.rev, s.o.Now()
		return nil
	})
	return r, err
}

// SwapCluster implements control.ClusterStore.
func (s *Store) SwapCluster(ctx context.Context, old control.ClusterRecord, body []byte, notify bool) (swapped bool, err error) {
	err = s.do(ctx, "write cluster record", func() error {
		if swapped = old.Version == s.record.Version; swapped {
			s.record.Version, s.record.Body = old.Version+1, bytes.Clone(body)
		}
		return nil
	})
	if swapped && notify {
		s.watchers.Broadcast()
	}
	return swapped, err
}

// EditReplicas implements control.ClusterStore.
func (s *Store) EditReplicas(ctx context.Context, ses control.Session, ids []tiers.TopicID, edit func([]byte, []control.Topic) error) (rev control.Rev, err error) {
	const op = "edit replicas"
	err = s.do(ctx, op, func() error {
		if err := s.session(op, ses); err != nil {
			return err
		}
		err := s.editReplicas(ids, func(topics []control.Topic) error { return edit(s.record.Body, topics) })
		rev = s.rev
		return err
	})
	return rev, err
}

func (s *Store) editReplicas(ids []tiers.TopicID, edit func([]control.Topic) error) error {
	byID := func(a, b control.Topic) int { return bytes.Compare(a.ID[:], b.ID[:]) }
	topics := slices.SortedFunc(maps.Values(s.topics), byID)
	topics = slices.DeleteFunc(topics, func(t control.Topic) bool { return ids != nil && !slices.Contains(ids, t.ID) })
	return control.EditReplicas(topics, edit, func(t control.Topic, _ []control.Partition) error {
		s.endHistories(t)
		s.changed(t)
		return nil
	})
}

// SkipEpochs implements control.EpochSkipper.
func (s *Store) SkipEpochs(
	ctx context.Context, old control.ClusterRecord, body []byte, gap tiers.LeaderEpoch,
) (swapped bool, err error) {
	err = s.do(ctx, "skip leader epochs", func() error {
		if swapped = old.Version == s.record.Version; !swapped {
			return nil
		}
		s.record.Version, s.record.Body = old.Version+1, bytes.Clone(body)
		s.record.SkippedEpochs, s.record.SkippedAt = s.record.SkippedEpochs+int64(gap), old.Now
		return s.editReplicas(nil, func(topics []control.Topic) error {
			s.epoch = control.SkipEpochs(topics, s.epoch, gap)
			return nil
		})
	})
	if swapped {
		s.watchers.Broadcast()
	}
	return swapped, err
}

// Changed implements control.ClusterStore.
func (s *Store) Changed() <-chan struct{} { return s.watchers.Next() }
