package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/human"
)

// The group protocols, named as in the consumer setting group.protocol.
const (
	Classic  = "classic"
	Consumer = "consumer" // KIP-848

	heartbeatKey, heartbeatVersion = 68, 1 // API key and minimum version of ConsumerGroupHeartbeat
)

// GroupOptions configures Group, which uses a temporary group and writes no records.
type GroupOptions struct {
	Target
	TopicOptions
	Members    int
	Protocol   string
	Duration   time.Duration // length of the commit phase
	Rebalances int
	Heartbeat  time.Duration // interval for classic members; the server sets it for others
}

// Valid checks the options.
func (o *GroupOptions) Valid() error {
	switch {
	case o.Members < 1:
		return errors.New("--members must be at least 1")
	case o.Protocol != Classic && o.Protocol != Consumer:
		return fmt.Errorf("--protocol %s: choose %s or %s", o.Protocol, Classic, Consumer)
	case o.Duration < 0:
		return errors.New("--duration must not be negative")
	case o.Rebalances < 0:
		return errors.New("--rebalances must not be negative")
	case o.Duration == 0 && o.Rebalances == 0:
		return errors.New("there is nothing to measure: --duration or --rebalances must be positive")
	case o.Heartbeat < time.Millisecond || o.Heartbeat > 10*time.Second:
		return errors.New("--heartbeat must be from 1ms to 10s")
	case o.Create && int(o.Partitions) <= o.Members:
		return o.tooFew(int(o.Partitions))
	}
	return nil
}

func (o *GroupOptions) tooFew(partitions int) error {
	return fmt.Errorf("the topic has %s, too few for %s plus the member that joins to cause rebalances: raise --partitions or lower --members", human.Count(partitions, "partition"), human.Count(o.Members, "member"))
}

// Group measures the commits of a stable group, then its rebalances. It returns a partial report
// with an error.
func Group(ctx context.Context, o GroupOptions) (rep GroupReport, err error) {
	rep = GroupReport{Bench: "group", Brokers: strings.Join(o.Brokers, ","), Topic: o.Topic, Protocol: o.Protocol, Members: o.Members}
	cl, err := o.open(ctx)
	if err != nil {
		return rep, err
	}
	defer cl.Close()
	if err := o.checkProtocol(ctx, cl); err != nil {
		return rep, err
	}
	partitions, done, err := o.topic(ctx, cl, o.TopicOptions, false)
	if err != nil {
		return rep, err
	}
	c := &groupRun{o: &o, name: TopicPrefix + "-" + strings.ToLower(rand.Text()), partitions: partitions, owners: map[int32]*member{}, changed: make(chan struct{})}
	defer func() {
		c.close()
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace)
		defer cancel()
		if _, gone := kadm.NewClient(cl).DeleteGroup(bounded, c.name); gone != nil && err == nil {
			err = fmt.Errorf("delete group %s: %w", c.name, o.explain(gone))
		}
		err = errors.Join(err, done(bounded))
	}()
	if rep.Partitions = partitions; partitions <= o.Members {
		return rep, o.tooFew(partitions)
	}
	err = c.run(ctx, &rep)
	if rep.Interrupted = ctx.Err() != nil; rep.Interrupted && errors.Is(err, context.Canceled) {
		err = nil
	}
	return rep, err
}

// checkProtocol checks that the server supports the protocol, because the client would silently
// fall back.
func (o *GroupOptions) checkProtocol(ctx context.Context, cl *kgo.Client) error {
	if o.Protocol == Classic {
		return nil
	}
	all, err := kadm.NewClient(cl).ApiVersions(ctx)
	if err != nil {
		return o.explain(err)
	}
	for _, b := range all {
		if most, ok := b.KeyMaxVersion(heartbeatKey); !ok || most < heartbeatVersion {
			return fmt.Errorf("node %d does not support the group protocol %s: use --protocol %s", b.NodeID, Consumer, Classic)
		}
	}
	return nil
}

// groupRun tracks the members and their assignments.
type groupRun struct {
	o          *GroupOptions
	name       string
	partitions int

	mu      sync.Mutex
	members []*member
	owners  map[int32]*member
	failed  error         // the latest group error of any member
	changed chan struct{} // closed and replaced on each change
}

// member is one consumer.
type member struct {
	groupRun *groupRun
	client   *kgo.Client
}

func (c *groupRun) run(ctx context.Context, rep *GroupReport) error {
	for range c.o.Members {
		if _, err := c.join(ctx); err != nil {
			return err
		}
	}
	if err := c.await(ctx, c.balanced); err != nil {
		return err
	}
	if c.o.Duration > 0 {
		if err := c.commits(ctx, rep); err != nil {
			return err
		}
	}
	watch := newStopwatch()
	defer func() { rep.Rebalance = watch.latency() }()
	var extra *member
	for range c.o.Rebalances {
		began := time.Now()
		if extra == nil {
			m, err := c.join(ctx)
			if err != nil {
				return err
			}
			extra = m
		} else {
			c.leave(extra)
			extra = nil
		}
		if err := c.await(ctx, c.stable); err != nil {
			return err
		}
		watch.record(time.Since(began))
	}
	return nil
}

// join adds a member, which does not have partitions yet.
func (c *groupRun) join(ctx context.Context) (*member, error) {
	m := &member{groupRun: c}
	opts := []kgo.Opt{
		kgo.ConsumerGroup(c.name), kgo.ConsumeTopics(c.o.Topic), kgo.DisableAutoCommit(), kgo.HeartbeatInterval(c.o.Heartbeat), kgo.WithHooks(m),
		kgo.OnPartitionsAssigned(m.has(true)), kgo.OnPartitionsRevoked(m.has(false)), kgo.OnPartitionsLost(m.has(false)),
	}
	if c.o.Protocol == Consumer {
		opts = append(opts, kgo.ServerSideBalancer())
	}
	// Register the member first, because its client may be assigned partitions immediately.
	c.change(func() { c.members = append(c.members, m) })
	cl, err := c.o.open(ctx, opts...)
	c.change(func() { m.client = cl })
	return m, err
}

// leave closes a member and clears its assignment.
func (c *groupRun) leave(m *member) {
	c.change(func() {
		for i := range c.members {
			if c.members[i] == m {
				c.members = append(c.members[:i], c.members[i+1:]...)
				break
			}
		}
		for p, owner := range c.owners {
			if owner == m {
				delete(c.owners, p)
			}
		}
	})
	m.client.Close()
}

func (c *groupRun) close() {
	var all errgroup.Group
	for _, m := range c.members {
		if m.client != nil {
			all.Go(func() error { m.client.Close(); return nil })
		}
	}
	_ = all.Wait()
}

func (c *groupRun) change(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
	close(c.changed)
	c.changed = make(chan struct{})
}

// has returns the callback for assigned partitions if given is true, or else for revoked ones.
func (m *member) has(given bool) func(context.Context, *kgo.Client, map[string][]int32) {
	return func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
		m.groupRun.change(func() {
			for _, p := range topics[m.groupRun.o.Topic] {
				if given {
					m.groupRun.owners[p] = m
				} else if m.groupRun.owners[p] == m {
					delete(m.groupRun.owners, p)
				}
			}
		})
	}
}

var _ kgo.HookGroupManageError = (*member)(nil)

// OnGroupManageError implements kgo.HookGroupManageError. The client retries.
func (m *member) OnGroupManageError(err error) {
	m.groupRun.change(func() { m.groupRun.failed = err })
}

// stable reports whether every partition has a member, and every member a partition. The caller must hold mu.
func (c *groupRun) stable() bool {
	busy := map[*member]bool{}
	for _, m := range c.owners {
		busy[m] = true
	}
	return len(c.owners) == c.partitions && len(busy) == len(c.members)
}

// balanced reports whether a stable group has also finished moving partitions, which would make commits fail. The
// caller must hold mu.
func (c *groupRun) balanced() bool {
	owned := map[*member]int{}
	for _, m := range c.owners {
		owned[m]++
	}
	counts := slices.Collect(maps.Values(owned))
	return c.stable() && slices.Max(counts)-slices.Min(counts) <= 1
}

// await waits until the assignment meets a condition.
func (c *groupRun) await(ctx context.Context, condition func() bool) error {
	late := time.NewTimer(stallTime)
	defer late.Stop()
	for {
		c.mu.Lock()
		met, changed, failed := condition(), c.changed, c.failed
		c.mu.Unlock()
		if met {
			return nil
		}
		select {
		case <-changed:
		case <-late.C:
			return errors.Join(fmt.Errorf("the group did not finish rebalancing within %s", stallTime), c.o.explain(failed))
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// commits makes each member commit all its partitions in a loop, one request at a time.
func (c *groupRun) commits(ctx context.Context, rep *GroupReport) error {
	m, err := begin(ctx, c.o.Admin)
	if err != nil {
		return err
	}
	timed, cancel := context.WithTimeout(ctx, c.o.Duration)
	defer cancel()
	watch := newStopwatch()
	var all errgroup.Group
	for _, member := range c.members {
		all.Go(func() error { return member.commit(timed, watch) })
	}
	runErr := all.Wait()
	var cost Report
	err = m.end(context.WithoutCancel(ctx), &cost, time.Since(m.began))
	rep.Seconds, rep.ClientCPU, rep.Server, rep.Commit = cost.Seconds, cost.Client.CPUSeconds, cost.Server, watch.latency()
	if rep.Commit != nil {
		rep.CommitsPerSecond = float64(rep.Commit.Count) / rep.Seconds
	}
	return errors.Join(runErr, err)
}

func (m *member) commit(ctx context.Context, watch *stopwatch) error {
	var at []*kgo.Record
	m.groupRun.mu.Lock()
	for p, owner := range m.groupRun.owners {
		if owner == m {
			at = append(at, &kgo.Record{Topic: m.groupRun.o.Topic, Partition: p, LeaderEpoch: -1})
		}
	}
	m.groupRun.mu.Unlock()
	for ctx.Err() == nil {
		began := time.Now()
		if err := m.client.CommitRecords(ctx, at...); err == nil {
			watch.record(time.Since(began))
		} else if ctx.Err() == nil {
			return fmt.Errorf("commit: %w", m.groupRun.o.explain(err))
		}
		for _, r := range at {
			r.Offset++
		}
	}
	return nil
}
