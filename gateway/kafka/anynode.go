package kafka

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Any node of a cluster serves an object-first partition. It writes straight to the WAL, and reads
// through the leader, which knows the segments and the log start.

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
}

// relayedRead is a partition.ReadResult. Object-first partitions have no transactions.
type relayedRead struct {
	Marks     *tiers.Watermarks
	History   tiers.HistoryID
	Epoch     tiers.LeaderEpoch
	Records   []byte
	Diverging *partition.EpochEnd
}

// relay holds the leader's methods.
type relay struct {
	broker     *broker.Broker
	read       mesh.Method[relayRequest, relayedRead]
	revalidate mesh.Method[relayRequest, struct{}]
	listOffset mesh.Method[relayRequest, partition.OffsetAt]
	epochEnd   mesh.Method[relayRequest, partition.EpochEnd]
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

func newRelay(b *broker.Broker) *relay {
	return &relay{
		broker: b,
		read: onOwner(b, "kafka.read", func(ctx context.Context, o *partition.Owner, r relayRequest) (relayedRead, error) {
			res, err := o.Read(ctx, partition.ReadRequest{From: r.Offset, CurrentEpoch: r.CurrentEpoch, FetchedEpoch: r.Epoch, MaxBytes: r.MaxBytes, MinOne: r.MinOne})
			return relayedRead{&res.View.Watermarks, res.View.History, res.View.Epoch, res.Records, res.Diverging}, err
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
	if s.relay != nil {
		if t, _ := s.dir.Topic(name); s.relays(t, index) {
			return s.relay.logOf(t, index)
		}
	}
	return s.dir.Log(name, index)
}

func (s *Server) servedLogByID(id tiers.TopicID, index int32) (recordLog, error) {
	if s.relay != nil {
		if t, _ := s.dir.TopicByID(id); s.relays(t, index) {
			return s.relay.logOf(t, index)
		}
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

func (r *relay) logOf(t control.Topic, index int32) (recordLog, error) {
	if err := r.broker.Fenced(); err != nil {
		return nil, err
	}
	return &relayedLog{relay: r, id: tiers.PartitionID{Topic: t.ID, Index: index}, leader: t.Partitions[index].Leader}, nil
}

// relayedLog is an object-first partition that another node leads, for one request.
type relayedLog struct {
	*relay
	id     tiers.PartitionID
	leader tiers.NodeID
	last   atomic.Pointer[partition.View]
}

func (l *relayedLog) StartAppend(ctx context.Context, r partition.AppendRequest) (pendingAppend, error) {
	return l.broker.StartDirectAppend(ctx, l.id, r)
}

// View returns a new copy of the last known state, so that a waiting fetch always reads again.
func (l *relayedLog) View() *partition.View {
	if v := l.last.Load(); v != nil {
		return new(*v)
	}
	return &partition.View{Watermarks: tiers.Watermarks{LogStart: tiers.NoOffset, LocalLogStart: tiers.NoOffset, LastStable: tiers.NoOffset, HighWatermark: tiers.NoOffset}}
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
	got, err := l.read.Call(ctx, l.leader, relayRequest{Partition: l.id, Offset: r.From, CurrentEpoch: r.CurrentEpoch, Epoch: r.FetchedEpoch, MaxBytes: r.MaxBytes, MinOne: r.MinOne})
	if got.Marks == nil {
		return partition.ReadResult{}, tiers.E(tiers.NotLeader, "", "", "%w", err)
	}
	got.Marks.LocalLogStart = got.Marks.LogStart // the leader chooses the tier
	res := partition.ReadResult{View: &partition.View{Watermarks: *got.Marks, History: got.History, Epoch: got.Epoch}, Diverging: got.Diverging}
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
