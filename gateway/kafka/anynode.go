package kafka

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/gateway/internal/relay"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Any node of a cluster serves an object-first partition. It writes straight to the WAL, and looks
// up offsets on the leader. Fetches use package relay, or below format.NearbyReads the JSON methods
// of this file, which poll the leader.

const (
	// relayPollInterval is how often a waiting fetch polls the leader for new records.
	relayPollInterval = 100 * time.Millisecond
	// relayTimeout limits a request to the leader that reads no records.
	relayTimeout = 5 * time.Second
)

// relayRequest is the argument of all relay methods.
type relayRequest struct {
	Partition    tiers.PartitionID
	CurrentEpoch tiers.LeaderEpoch
	Epoch        tiers.LeaderEpoch
	Offset       tiers.Offset
	Timestamp    int64
	Isolation    partition.Isolation
	History      tiers.HistoryID
	MaxBytes     int
	MinOne       bool

	HideEmptyTail bool
}

// relayedRead is a partition.ReadResult.
type relayedRead struct {
	Marks     *tiers.Watermarks
	History   tiers.HistoryID
	Epoch     tiers.LeaderEpoch
	Records   []byte
	Aborted   []relay.Aborted
	Diverging *partition.EpochEnd
}

// leaderCalls reaches the leaders of other nodes' partitions.
type leaderCalls struct {
	broker      *broker.Broker
	nearby      *relay.Relay
	deleteBelow mesh.Method[relayRequest, tiers.Offset]
	read        mesh.Method[relayRequest, relayedRead]
	revalidate  mesh.Method[relayRequest, struct{}]
	listOffset  mesh.Method[relayRequest, partition.OffsetAt]
	epochEnd    mesh.Method[relayRequest, partition.EpochEnd]
}

func onOwner[Out any](b *broker.Broker, name string, f func(context.Context, *partition.Owner, relayRequest) (Out, error)) mesh.Method[relayRequest, Out] {
	return mesh.Register(b.Mesh(), name, func(ctx context.Context, r relayRequest) (out Out, _ error) {
		o, err := b.OwnerByID(r.Partition.Topic, r.Partition.Index)
		if err != nil {
			return out, tiers.E(tiers.NotLeader, "", "", "%w", err)
		}
		return f(ctx, o, r)
	})
}

func newRelay(b *broker.Broker) *leaderCalls {
	deleteBelow := func(ctx context.Context, o *partition.Owner, r relayRequest) (tiers.Offset, error) {
		return ownerLog{o}.DeleteRecords(ctx, r.Offset)
	}
	return &leaderCalls{
		broker: b, nearby: relay.New(b, b.Mesh()), deleteBelow: onOwner(b, "kafka.delete-records", deleteBelow),
		read: onOwner(b, "kafka.read", func(ctx context.Context, o *partition.Owner, r relayRequest) (relayedRead, error) {
			res, err := o.Read(ctx, partition.ReadRequest{
				From: r.Offset, CurrentEpoch: r.CurrentEpoch, FetchedEpoch: r.Epoch,
				MaxBytes: r.MaxBytes, MinOne: r.MinOne, Isolation: r.Isolation, HideEmptyTail: r.HideEmptyTail,
			})
			v := res.View
			return relayedRead{&v.Watermarks, v.History, v.Epoch, res.Records, res.Aborted, res.Diverging}, err
		}),
		revalidate: onOwner(b, "kafka.stands", func(_ context.Context, o *partition.Owner, r relayRequest) (struct{}, error) {
			return struct{}{}, o.Stands(&partition.View{History: r.History}, r.Offset, r.CurrentEpoch)
		}),
		listOffset: onOwner(b, "kafka.list-offset", func(ctx context.Context, o *partition.Owner, r relayRequest) (partition.OffsetAt, error) {
			return o.ListOffset(ctx, r.Timestamp, r.Isolation, r.CurrentEpoch)
		}),
		epochEnd: onOwner(b, "kafka.epoch-end", func(_ context.Context, o *partition.Owner, r relayRequest) (partition.EpochEnd, error) {
			return o.EpochEnd(r.CurrentEpoch, r.Epoch)
		}),
	}
}

// servedLog returns the log that serves a client's reads and writes.
func (s *Server) servedLog(name string, index int32) (recordLog, error) {
	switch t, _ := s.dir.Topic(name); {
	case topicconfig.Restoring(t.Configs):
		return nil, errRestoring(t)
	case s.relay != nil && s.relays(t, index):
		return s.relay.logOf(t, index)
	}
	return s.dir.Log(name, index)
}

func (s *Server) servedLogByID(id tiers.TopicID, index int32) (recordLog, error) {
	switch t, _ := s.dir.TopicByID(id); {
	case topicconfig.Restoring(t.Configs):
		return nil, errRestoring(t)
	case s.relay != nil && s.relays(t, index):
		return s.relay.logOf(t, index)
	}
	return s.dir.LogByID(id, index)
}

func (s *Server) relays(t control.Topic, index int32) bool {
	if index < 0 || int(index) >= len(t.Partitions) {
		return false
	}
	p := &t.Partitions[index]
	return !s.mesh.IsLocal(p.Leader) && p.Seal.Sealed() && !p.Seal.Switching()
}

func (r *leaderCalls) logOf(t control.Topic, index int32) (recordLog, error) {
	if err := r.broker.FencedForReads(); err != nil {
		return nil, err
	}
	id := tiers.PartitionID{Topic: t.ID, Index: index}
	return &relayedLog{leaderCalls: r, id: id, leader: t.Partitions[index].Leader}, nil
}

// relayedLog is an object-first partition that another node leads, for one request.
type relayedLog struct {
	*leaderCalls
	id     tiers.PartitionID
	leader tiers.NodeID
	last   atomic.Pointer[partition.View]
}

func (l *relayedLog) StartAppend(ctx context.Context, r partition.AppendRequest) (pendingAppend, error) {
	pending, err := l.broker.StartDirectAppend(ctx, l.id, r)
	return announcedAppend{pending, l}, err
}

// announcedAppend tells the leader of its commit.
type announcedAppend struct {
	pendingAppend
	log *relayedLog
}

func (a announcedAppend) Wait(ctx context.Context) (partition.AppendResult, error) {
	res, err := a.pendingAppend.Wait(ctx)
	if err == nil {
		a.log.broker.AnnounceCommits(a.log.leader)
	}
	return res, err
}

// deleteThroughLeader forwards DeleteRecords, which a client with a zone hint sends to this node. ok
// is false if the request is not forwarded.
func (s *Server) deleteThroughLeader(ctx context.Context, name string, index int32, to tiers.Offset) (
	start tiers.Offset, ok bool, err error,
) {
	t, _ := s.dir.Topic(name)
	if s.relay == nil || !s.relays(t, index) || s.relay.broker.Format().Level() < format.NearbyReads {
		return tiers.NoOffset, false, nil
	}
	r := relayRequest{Partition: tiers.PartitionID{Topic: t.ID, Index: index}, Offset: to}
	if start, err = s.relay.deleteBelow.Call(ctx, t.Partitions[index].Leader, r); err != nil {
		start = tiers.NoOffset
	}
	return start, true, err
}

// View returns a new copy of the last known state, so that a waiting fetch always reads again.
func (l *relayedLog) View() *partition.View {
	if v := l.last.Load(); v != nil {
		return new(*v)
	}
	return &partition.View{
		LogStart: tiers.NoOffset, LocalLogStart: tiers.NoOffset, LastStable: tiers.NoOffset,
		HighWatermark: tiers.NoOffset,
	}
}

func (*relayedLog) Subscribe(c chan<- struct{}) (cancel func()) {
	stop := make(chan struct{})
	go func() {
		for tick := time.Tick(relayPollInterval); ; {
			select {
			case <-stop:
				return
			case <-tick:
			}
			select {
			case c <- struct{}{}:
			default:
			}
		}
	}()
	return func() { close(stop) }
}

func (l *relayedLog) Read(ctx context.Context, r partition.ReadRequest) (partition.ReadResult, error) {
	got, err := l.read.Call(ctx, l.leader, relayRequest{
		Partition: l.id, Offset: r.From, CurrentEpoch: r.CurrentEpoch, Epoch: r.FetchedEpoch,
		MaxBytes: r.MaxBytes, MinOne: r.MinOne, Isolation: r.Isolation, HideEmptyTail: r.HideEmptyTail,
	})
	if got.Marks == nil {
		return partition.ReadResult{}, tiers.E(tiers.NotLeader, "", "", "%w", err)
	}
	got.Marks.LocalLogStart = got.Marks.LogStart // the leader chooses the tier
	res := partition.ReadResult{View: &partition.View{Watermarks: *got.Marks, History: got.History, Epoch: got.Epoch}, Diverging: got.Diverging}
	res.Aborted = got.Aborted
	if l.last.Store(res.View); len(got.Records) > 0 {
		res.Records = append(r.Alloc(len(got.Records))[:0], got.Records...)
	}
	return res, err
}

func (l *relayedLog) Stands(v *partition.View, from tiers.Offset, _ tiers.LeaderEpoch) error {
	ctx, cancel := context.WithTimeout(context.Background(), relayTimeout)
	defer cancel()
	_, err := l.revalidate.Call(ctx, l.leader, relayRequest{Partition: l.id, History: v.History, Offset: from, CurrentEpoch: v.Epoch})
	return redirect(err)
}

func (l *relayedLog) ListOffset(ctx context.Context, ts int64, iso partition.Isolation, current tiers.LeaderEpoch) (partition.OffsetAt, error) {
	at, err := l.listOffset.Call(ctx, l.leader, relayRequest{Partition: l.id, Timestamp: ts, Isolation: iso, CurrentEpoch: current})
	return at, redirect(err)
}

func (l *relayedLog) EpochEnd(current, q tiers.LeaderEpoch) (partition.EpochEnd, error) {
	ctx, cancel := context.WithTimeout(context.Background(), relayTimeout)
	defer cancel()
	end, err := l.epochEnd.Call(ctx, l.leader, relayRequest{Partition: l.id, CurrentEpoch: current, Epoch: q})
	return end, redirect(err)
}

// redirect makes the client refresh its metadata if the leader is unreachable or has changed.
func redirect(err error) error {
	if kind := tiers.KindOf(err); kind == tiers.TimedOut || kind == tiers.FencedLeaderEpoch {
		return tiers.E(tiers.NotLeader, "", "", "%w", err)
	}
	return err
}
