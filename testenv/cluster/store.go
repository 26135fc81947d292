package cluster

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// nodeStore is the control database as one node sees it. It discards the elections of the node's
// controller, because the test decides them, and it hides topic changes while the node is paused.
type nodeStore struct {
	control.Store
	control.SealStore
	control.ClusterStore // holds only the cluster record, so that any Store can be shared
	net                  *network
}

func (c *Cluster) storeOf(n *Node) nodeStore {
	seals, ok := c.store.(control.SealStore)
	if !ok {
		seals = c.records
	}
	return nodeStore{c.store, seals, c.records, n.net}
}

func (s nodeStore) awake(ctx context.Context) error {
	select {
	case <-s.net.running():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s nodeStore) Changes(ctx context.Context, after control.Rev) ([]control.Change, error) {
	if err := s.awake(ctx); err != nil {
		return nil, err
	}
	return s.Store.Changes(ctx, after)
}

func (s nodeStore) SegmentsVersion(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) (string, error) {
	return control.SegmentsVersion(ctx, s.Store, id, gen)
}

func (s nodeStore) ReadCluster(ctx context.Context) (control.ClusterRecord, error) {
	r, err := s.ClusterStore.ReadCluster(ctx)
	if err == nil {
		r.Rev, err = s.LastRev(ctx)
	}
	return r, err
}

func (nodeStore) Changed() <-chan struct{} {
	poll := make(chan struct{})
	time.AfterFunc(10*time.Millisecond, func() { close(poll) })
	return poll
}

// EditReplicas stores only the changes of in-sync replicas that leaders request, and the elections that
// clients request.
func (s nodeStore) EditReplicas(ctx context.Context, ses control.Session, _ []tiers.TopicID, edit func([]byte, []control.Topic) error) (control.Rev, error) {
	paused := s.awake(ctx)
	record, recordErr := s.ReadCluster(ctx)
	nodes, nodesErr := s.Nodes(ctx)
	topics, err := s.Topics(ctx)
	if err = cmp.Or(paused, recordErr, nodesErr, err); err != nil {
		return 0, err
	}
	// A change of the eligible replicas begins a leader epoch, which this store would discard while the
	// leader waits for it. With a minimum of one in-sync replica, there are none.
	for i := range topics {
		configs := map[string]string{}
		maps.Copy(configs, topics[i].Configs)
		configs["min.insync.replicas"] = "1"
		topics[i].Configs = configs
	}
	return 0, control.EditReplicas(topics, func(topics []control.Topic) error { return edit(record.Body, topics) }, func(t control.Topic, changed []control.Partition) (err error) {
		before := topics[slices.IndexFunc(topics, func(old control.Topic) bool { return old.ID == t.ID })]
		for _, p := range changed { // a leader that stays in sync is replaced only at a client's request
			if old := before.Partitions[p.Index].Leader; p.Leader != old && slices.Contains(p.InSync, old) {
				_, failed := s.Elect(ctx, ses, control.Election{Partition: tiers.PartitionID{Topic: t.ID, Index: p.Index}, Leader: p.Leader})
				err = errors.Join(err, failed)
			}
		}
		for _, p := range slices.DeleteFunc(changed, func(p control.Partition) bool { return p.Epoch != before.Partitions[p.Index].Epoch }) {
			var members []partition.Member
			for _, id := range p.InSync {
				members = append(members, partition.Member{Node: id, Epoch: nodes[id-1].Epoch})
			}
			fence := partition.Fence{Partition: tiers.PartitionID{Topic: t.ID, Index: p.Index}, Gen: p.Gen, Epoch: p.Epoch, NodeEpoch: ses.Epoch}
			err = errors.Join(err, s.SetInSync(ctx, fence, members))
		}
		return err
	})
}
