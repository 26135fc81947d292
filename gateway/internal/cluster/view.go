package cluster

import (
	"context"
	"maps"
	"reflect"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// View is the topics as a node should serve them: the changes that are in the bucket, with the
// newest leaders. It is never modified.
type View struct {
	Topics   []control.Topic
	Progress Progress

	published, latest topicSet
}

// Deleted reports whether one of the topics has a deletion that is not in the bucket yet.
func (v *View) Deleted(id tiers.TopicID) bool {
	_, exists := v.latest.topics[id]
	return !exists
}

// Ended reports whether the control database has a later leader epoch of a partition, which Topics may lack.
func (v *View) Ended(id tiers.PartitionID, epoch tiers.LeaderEpoch) bool {
	partitions := v.latest.topics[id.Topic].Partitions
	return int(id.Index) < len(partitions) && partitions[id.Index].Epoch > epoch
}

// View returns the current view.
func (m *Member) View() *View { return m.view.Load() }

// Applied records that the node serves v.
func (m *Member) Applied(v *View) {
	m.applied.Store(&v.Progress)
	m.changed.Broadcast()
}

func (m *Member) reportProgress(ctx context.Context) error {
	if n := m.self(m.State()); n == nil || n.Applied == *m.applied.Load() {
		return nil
	}
	return m.updateSelf(ctx, func(_ *State, n *Node) { n.Applied = *m.applied.Load() })
}

// AwaitApplied waits until every node that is not offline has made at least the given progress.
func (m *Member) AwaitApplied(ctx context.Context, p Progress) error {
	lags := func(n Node) bool {
		return n.Status != Offline && (n.Applied.Leaders < p.Leaders || n.Applied.Topics < p.Topics)
	}
	if err := m.await(ctx, func(s *State) bool { return !slices.ContainsFunc(s.Nodes, lags) }); err != nil {
		return tiers.E(tiers.TimedOut, "", "", "the change is stored, but not every node has applied it yet: %w", err)
	}
	return nil
}

// topicSet is all topics as of one revision. It is never modified.
type topicSet struct {
	rev    control.Rev
	topics map[tiers.TopicID]control.Topic // nil until it is loaded
}

func newTopicSet(rev control.Rev, topics []control.Topic) topicSet {
	s := topicSet{rev, make(map[tiers.TopicID]control.Topic, len(topics))}
	for _, t := range topics {
		s.topics[t.ID] = t
	}
	return s
}

// apply returns the set after the changes.
func (s topicSet) apply(changes []control.Change) topicSet {
	s.topics = maps.Clone(s.topics)
	if control.ApplyChanges(s.topics, changes); len(changes) > 0 {
		s.rev = changes[len(changes)-1].Rev
	}
	return s
}

// overlay returns the published topics with the newest state of each partition, except where that
// includes an unpublished purge or step of a switch.
func overlay(published, latest topicSet) []control.Topic {
	out := make([]control.Topic, 0, len(published.topics))
	for id, t := range published.topics {
		if newer, ok := latest.topics[id]; ok && newer.Rev != t.Rev {
			t = t.Clone()
			for i, p := range t.Partitions {
				if q := newer.Partitions[i]; q.Gen == p.Gen && reflect.DeepEqual(q.Seal, p.Seal) {
					t.Partitions[i] = q
				}
			}
		}
		out = append(out, t)
	}
	return out
}

// mirror follows the change log, and derives the View.
type mirror struct {
	*Member
	latest    topicSet
	candidate topicSet // becomes published next, even if latest keeps advancing
	published topicSet
}

func (r *mirror) step(ctx context.Context) error {
	if r.latest.topics == nil || r.latest.rev < r.State().record.Rev {
		latest, err := r.read(ctx)
		if err == nil {
			_, err = r.Read(ctx) // partitions assigned to a later process of this node must not be served here
		}
		if err != nil {
			return err
		}
		r.latest = latest
	}
	if s := r.State(); s.SnapshotsDone > 0 && s.Published >= r.latest.rev {
		r.published, r.candidate = r.latest, topicSet{}
	} else if r.candidate.topics == nil {
		r.candidate = r.latest
	} else if s.SnapshotsDone > 0 && s.Published >= r.candidate.rev {
		r.published, r.candidate = r.candidate, r.latest
	}
	progress := Progress{Leaders: r.latest.rev, Topics: r.published.rev}
	if old := r.View(); r.published.topics != nil && (old == nil || old.Progress != progress) {
		topics := overlay(r.published, r.latest)
		if old != nil {
			keepNewerEpochs(topics, old.Topics)
		}
		r.view.Store(&View{topics, progress, r.published, r.latest})
		r.changed.Broadcast()
	}
	return nil
}

// keepNewerEpochs retains an election that was already served when a later, unpublished change of
// its partition hides it from overlay.
func keepNewerEpochs(topics, served []control.Topic) {
	before := make(map[tiers.TopicID][]control.Partition, len(served))
	for _, t := range served {
		before[t.ID] = t.Partitions
	}
	for k, t := range topics {
		owned := false
		for i, p := range before[t.ID] {
			if p.Epoch > t.Partitions[i].Epoch {
				if !owned {
					topics[k], owned = t.Clone(), true
				}
				topics[k].Partitions[i] = p
			}
		}
	}
}

// read returns the newest topics. It reads them whole only if the changes have been trimmed.
func (r *mirror) read(ctx context.Context) (topicSet, error) {
	for base := r.latest; ; {
		if base.topics != nil {
			changes, err := r.o.Store.Changes(ctx, base.rev)
			if tiers.KindOf(err) != tiers.Conflict {
				return base.apply(changes), err
			}
		}
		rev, err := r.o.Store.LastRev(ctx)
		if err != nil {
			return base, err
		}
		topics, err := r.o.Store.Topics(ctx) // may be newer than rev; the changes make it consistent
		if err != nil {
			return base, err
		}
		base = newTopicSet(rev, topics)
	}
}
