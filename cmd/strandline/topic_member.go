package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/cmd/strandline/internal/bench"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers/pause"
)

// groupTimeout limits connecting, committing and leaving. The last two also run after an interrupt.
const groupTimeout = 10 * time.Second

// member is the membership of `topic consume` in a consumer group. Only the membership and the commits
// use the Kafka protocol; records come through the admin API, as they do without a group.
type member struct {
	*consumer
	kafka  *kgo.Client
	joined chan struct{} // closed at the first assignment

	// mu is held from the read of a page to its commit, so a partition is revoked only between pages.
	mu       sync.Mutex
	assigned map[int32]bool

	// assignment numbers the assignments. It is negative during a rebalance.
	assignment atomic.Int64
}

// readInGroup prints the partitions that the group assigns to this process.
func (r *consumer) readInGroup(ctx context.Context, name string, start startFunc) error {
	refresh := func() error { return r.retry(ctx, func() error { return r.describe(ctx, name, -1) }) }
	if err := refresh(); err != nil {
		return err
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	m := &member{consumer: r, joined: make(chan struct{}), assigned: map[int32]bool{}}
	if err := m.join(ctx, stop); err != nil {
		return err
	}
	// SIGPIPE would end the process as a member, and the group would wait for its session to expire.
	broken := make(chan os.Signal, 1)
	signal.Notify(broken, syscall.SIGPIPE)
	defer signal.Stop(broken)
	defer m.leave(ctx)
	select {
	case <-m.joined:
	case <-ctx.Done():
	}
	for known := len(r.topic.Detail); ctx.Err() == nil; {
		moved, assignment := false, m.assignment.Load()
		for i, p := range r.topic.Detail {
			from := start
			if i >= known { // the partition was added later
				from = earliest
			}
			advanced, err := m.turn(ctx, p, from)
			if errors.Is(err, syscall.EPIPE) {
				return nil // the reader has had enough, and the page is not committed
			}
			if err != nil || r.printed == r.count {
				return errors.Join(context.Cause(ctx), err)
			}
			moved = moved || advanced
		}
		if !moved && !r.follow && assignment > 0 && assignment == m.assignment.Load() {
			return nil
		}
		if !moved && pause.For(ctx, followInterval) && r.follow {
			if err := refresh(); err != nil {
				return err
			}
		}
	}
	return context.Cause(ctx)
}

// join starts the membership. A later failure, such as a denial, is reported through fail.
func (m *member) join(ctx context.Context, fail context.CancelCauseFunc) error {
	options, err := m.security.options()
	if err != nil {
		return err
	}
	clusterID := ""
	if len(m.brokers) == 0 {
		node, err := m.api.Cluster(ctx)
		if err != nil {
			return err
		}
		m.brokers, clusterID = node.Kafka[:min(1, len(node.Kafka))], node.ClusterID
	}
	topic, joined := m.topic.Name, sync.OnceFunc(func() { close(m.joined) })
	var changes int64
	change := func(assigned bool) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			m.mu.Lock()
			defer m.mu.Unlock()
			for _, p := range partitions[topic] {
				m.assigned[p] = assigned
				delete(m.cursors, p)
			}
			if changes++; assigned {
				m.assignment.Store(changes)
				joined()
			} else {
				m.assignment.Store(-1)
			}
		}
	}
	m.kafka, err = kgo.NewClient(append(options,
		kgo.SeedBrokers(m.brokers...), kgo.ClientID("strandline-consume"), kgo.ConsumerGroup(m.group), kgo.DisableAutoCommit(),
		kgo.Balancers(kgo.RangeBalancer(), kgo.RoundRobinBalancer(), kgo.CooperativeStickyBalancer()),
		kgo.HeartbeatInterval(time.Second),
		kgo.OnPartitionsAssigned(change(true)), kgo.OnPartitionsRevoked(change(false)), kgo.OnPartitionsLost(change(false)),
	)...)
	if err != nil {
		return err
	}
	bounded, cancel := context.WithTimeout(ctx, groupTimeout)
	defer cancel()
	if err := bench.Ping(bounded, m.kafka, clusterID); err != nil {
		m.kafka.Close()
		return fmt.Errorf("connect to the Kafka listener to join group %s: %w (check --brokers and the TLS and SASL flags)", m.group, err)
	}
	m.kafka.PauseFetchTopics(topic)
	m.kafka.AddConsumeTopics(topic)
	go func() {
		for ctx.Err() == nil {
			m.kafka.PollFetches(ctx).EachError(func(_ string, _ int32, err error) {
				if code, ok := errors.AsType[*kerr.Error](err); ok && !code.Retriable && !rebalanced(code) {
					if errors.Is(err, kerr.TopicAuthorizationFailed) || errors.Is(err, kerr.GroupAuthorizationFailed) {
						err = fmt.Errorf("%w (the ACLs apply to --sasl-user or --tls-cert, or else to ANONYMOUS)", err)
					}
					fail(fmt.Errorf("join group %s: %w", m.group, err))
				}
			})
		}
	}()
	return nil
}

func (m *member) leave(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), groupTimeout)
	defer cancel()
	_ = m.kafka.LeaveGroupContext(ctx) // otherwise the session expires
	go m.kafka.Close()                 // it would wait for an unreachable coordinator
}

// turn prints and commits one page of a partition, if it is assigned.
func (m *member) turn(ctx context.Context, p client.Partition, start startFunc) (advanced bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.assigned[p.Index] {
		return false, nil
	}
	before := int64(-1)
	if at := m.cursors[p.Index]; at != nil {
		before = at.next
	}
	err = m.read(ctx, p, func(p client.Partition) (int64, error) {
		var progress client.Progress
		err := m.retry(ctx, func() (err error) {
			progress, err = m.api.Progress(ctx, m.topic.Name, p.Index, client.Reader{Group: m.group})
			return err
		})
		if err != nil || progress.Stored == nil {
			next, startErr := start(p)
			return min(next, p.LastStable), errors.Join(err, startErr)
		}
		if end := max(p.LogEnd, progress.End); *progress.Stored > end {
			human.Fprintf(m.warn, "%s/%d: group %s is at offset %d, beyond the end at %d; see group reset-offsets\n",
				m.topic.Name, p.Index, m.group, *progress.Stored, end)
		}
		return *progress.Stored, nil
	})
	if next := m.cursors[p.Index].next; err == nil && next != before {
		return true, m.commit(ctx, p.Index, next)
	}
	return false, err
}

func (m *member) commit(ctx context.Context, partition int32, next int64) (err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), groupTimeout)
	defer cancel()
	offsets := map[string]map[int32]kgo.EpochOffset{m.topic.Name: {partition: {Epoch: -1, Offset: next}}}
	m.kafka.CommitOffsetsSync(ctx, offsets,
		func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, failed error) {
			if err = failed; err == nil && len(resp.Topics) > 0 && len(resp.Topics[0].Partitions) > 0 {
				err = kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
			}
		})
	if rebalanced(err) {
		human.Fprintf(m.warn, "%s/%d: the group rebalanced before offset %d was committed, so records may be read twice\n",
			m.topic.Name, partition, next)
	} else if err != nil {
		return fmt.Errorf("commit offset %d of %s/%d for group %s: %w", next, m.topic.Name, partition, m.group, err)
	}
	return nil
}

func rebalanced(err error) bool {
	return errors.Is(err, kerr.RebalanceInProgress) || errors.Is(err, kerr.IllegalGeneration) ||
		errors.Is(err, kerr.UnknownMemberID)
}
