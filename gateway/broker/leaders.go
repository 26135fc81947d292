package broker

import (
	"cmp"
	"context"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/wal"
)

// leaderMethods are the operations that run on a partition's leader, regardless of which node
// received the request.
type leaderMethods struct {
	status          mesh.Method[tiers.TopicPartition, PartitionStatus]
	opened          mesh.Method[tiers.TopicPartition, struct{}]
	holdings        mesh.Method[tiers.TopicPartition, holdings]
	forecast        mesh.Method[forecastRequest, forecast]
	preview         mesh.Method[previewRequest, partition.CompactionCounts]
	expiry          mesh.Method[previewRequest, partition.Forecast]
	listOffset      mesh.Method[offsetRequest, partition.OffsetAt]
	resetLastPolled mesh.Method[groupRequest, struct{}]
	purge           mesh.Method[purgeRequest, struct{}]
	confirmHold     mesh.Method[tiers.TopicPartition, struct{}]
	checkSwitch     mesh.Method[tiers.TopicPartition, struct{}]
	flushImport     mesh.Method[tiers.TopicPartition, tiers.Offset]
	acceptLoss      mesh.Method[tiers.TopicPartition, struct{}]
	logEnd          mesh.Method[cluster.Replica, cluster.LogEnd] // runs on every replica

	reopenReplica mesh.Method[replicaRequest, struct{}]     // runs on followers
	verifyReplica mesh.Method[replicaRequest, replicaState] // runs on followers

	waiting mesh.Method[waitingRequest, []wal.WaitingProducer] // runs on every node
	resumed mesh.Method[tiers.NodeID, struct{}]                // runs on every node
}

type offsetRequest struct {
	Partition tiers.TopicPartition
	Timestamp int64
}

func (b *Broker) registerMethods() {
	m := b.o.Mesh
	b.host.followerLags = b.followerLags
	b.host.confirmReplica = mesh.Register(m, "broker.confirm-replica", b.confirmLocally).Call
	b.announcer = b.newAnnouncer()
	b.leaders = leaderMethods{
		status:          mesh.Register(m, "broker.status", b.localStatus),
		opened:          mesh.Register(m, "broker.opened", b.awaitLocal),
		holdings:        mesh.Register(m, "broker.holdings", b.localHoldings),
		forecast:        mesh.Register(m, "broker.forecast", b.localForecast),
		preview:         mesh.Register(m, "broker.preview-compaction", previewer(b, (*partition.Owner).PreviewCompaction)),
		expiry:          mesh.Register(m, "broker.forecast-policy", previewer(b, (*partition.Owner).ForecastPolicy)),
		listOffset:      mesh.Register(m, "broker.list-offset", b.localOffset),
		resetLastPolled: mesh.Register(m, "broker.forget-polled", b.resetLastPolled),
		purge:           mesh.Register(m, "broker.purge", b.purgeLocal),
		confirmHold:     mesh.Register(m, "broker.confirm-hold", b.confirmLocalHold),
		checkSwitch:     mesh.Register(m, "broker.check-switch", b.checkLocalSwitch),
		flushImport:     mesh.Register(m, "broker.flush-import", b.flushImport),
		acceptLoss:      mesh.Register(m, "broker.accept-loss", b.acceptLoss),
		logEnd:          mesh.Register(m, "broker.log-end", b.localLogEnd),
		reopenReplica:   mesh.Register(m, "broker.reopen-replica", b.reopenLocalReplica),
		verifyReplica:   mesh.Register(m, "broker.verify-replica", b.verifyLocalReplica),
		waiting:         mesh.Register(m, "broker.waiting-producers", b.localWaiting),
		resumed:         mesh.Register(m, "broker.reload-suspensions", b.reloadSuspensions),
	}
	if b.o.Cluster != nil {
		b.o.Cluster.AskWith(b.askReplicas)
		b.o.Cluster.ContinueWith(b.recordContinuations)
		b.o.Cluster.LeaveWith(b.checkLeaving)
		b.o.Cluster.LeftWith(b.host.movedAway)
	}
}

// Mesh returns the connections to the other nodes, or nil on a single node.
func (b *Broker) Mesh() *mesh.Mesh { return b.o.Mesh }

// LeaderOf returns a partition's leader, or this node if the partition does not exist.
func (b *Broker) LeaderOf(tp tiers.TopicPartition) tiers.NodeID {
	if e := b.Catalog().byName[tp.Topic]; e != nil && tp.Partition >= 0 && int(tp.Partition) < len(e.slots) {
		return e.topic.Partitions[tp.Partition].Leader
	}
	return b.o.Node.ID
}

// PartitionsOf lists the partitions of topics.
func PartitionsOf(topics ...control.Topic) (out []tiers.TopicPartition) {
	for _, t := range topics {
		for _, p := range t.Partitions {
			out = append(out, tiers.TopicPartition{Topic: t.Name, Partition: p.Index})
		}
	}
	return out
}

// PartitionStatus is a partition's offsets and sizes on its leader.
type PartitionStatus struct {
	Marks                   tiers.Watermarks
	Gen                     tiers.HistoryGen
	LocalBytes, RemoteBytes int64
	TotalBytes              int64 // counts a segment in both tiers once; -1 if unknown
	DiskOnlyBytes           int64 // size of the records not yet uploaded
}

// Statuses returns a status or an error for each partition, with one request to each leader.
func (b *Broker) Statuses(ctx context.Context, partitions []tiers.TopicPartition) ([]PartitionStatus, []error) {
	return OnLeaders(ctx, b, Briefly, b.leaders.status, partitions, itself)
}

func (b *Broker) localStatus(_ context.Context, tp tiers.TopicPartition) (PartitionStatus, error) {
	o, err := b.Owner(tp.Topic, tp.Partition)
	if err != nil {
		return PartitionStatus{}, err
	}
	v := o.View()
	return PartitionStatus{v.Watermarks, o.Identity().Gen, o.LocalBytes(), o.RemoteBytes(), o.TotalBytes(), o.DiskOnly().Bytes}, v.Err
}

// ListOffset looks up a timestamp on the partition's leader, as partition.Owner.ListOffset does.
func (b *Broker) ListOffset(ctx context.Context, tp tiers.TopicPartition, timestamp int64) (partition.OffsetAt, error) {
	return callLeader(ctx, b, b.leaders.listOffset, tp, offsetRequest{tp, timestamp})
}

func (b *Broker) localOffset(ctx context.Context, r offsetRequest) (partition.OffsetAt, error) {
	o, err := b.Owner(r.Partition.Topic, r.Partition.Partition)
	if err != nil {
		return partition.OffsetAt{}, err
	}
	return o.ListOffset(ctx, r.Timestamp, partition.ReadUncommitted, tiers.NoEpoch)
}

// maxRemoteOpen limits the wait for other nodes to open new partitions.
const maxRemoteOpen = 5 * time.Second

// awaitLeaders gives the leaders time to open the topics, so that the client's next request succeeds.
func (b *Broker) awaitLeaders(ctx context.Context, topics ...control.Topic) {
	ctx, cancel := context.WithTimeout(ctx, maxRemoteOpen)
	defer cancel()
	b.leaders.opened.Scatter(ctx, PartitionsOf(topics...), b.LeaderOf)
}

func (b *Broker) awaitLocal(ctx context.Context, tp tiers.TopicPartition) (struct{}, error) {
	if e := b.Catalog().byName[tp.Topic]; e != nil && int(tp.Partition) < len(e.slots) {
		awaitTried(ctx, e.slots[tp.Partition:][:1])
	}
	return struct{}{}, nil
}

// StartDirectAppend writes to an object-first partition that another node leads.
func (b *Broker) StartDirectAppend(ctx context.Context, id tiers.PartitionID, r partition.AppendRequest) (*partition.DirectAppend, error) {
	e := b.Catalog().byID[id.Topic]
	if e == nil || id.Index < 0 || int(id.Index) >= len(e.slots) || e.slots[id.Index].deleted.Load() != nil {
		return nil, tiers.E(tiers.UnknownTopicOrPartition, "append", id.String(), "the partition does not exist")
	}
	name := e.topic.Name
	if err := cmp.Or(b.Fenced(), b.CheckFit("append", name), b.switcher.checkObjectFirst("append", name)); err != nil {
		return nil, err
	}
	s := e.slots[id.Index]
	if err := b.host.checkContinued(ctx, s); err != nil {
		return nil, err
	}
	s.mu.Lock()
	config := s.config
	s.mu.Unlock()
	return partition.StartDirectAppend(ctx, s.identity, config, b.host.deps(s.identity), r)
}
