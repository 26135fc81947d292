package groups

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/groups/classic"
	"github.com/strandline-io/strandline/gateway/groups/modern"
	"github.com/strandline-io/strandline/gateway/internal/ageclock"
	"github.com/strandline-io/strandline/gateway/internal/notify"
	"github.com/strandline-io/strandline/tiers"
)

// Limits constrain group members. Zero values select the defaults.
type Limits struct {
	MinSession   time.Duration // Kafka's group.min.session.timeout.ms; default 6 s
	MaxSession   time.Duration // Kafka's group.max.session.timeout.ms; default 30 min
	InitialDelay time.Duration // Kafka's group.initial.rebalance.delay.ms; 0 is none
	MaxSize      int           // Kafka's group.max.size; default 10,000
	MaxBytes     int64         // memory limit for the members of all groups; default 128 MiB
	Session      time.Duration // timeout with group.protocol=consumer, Kafka's group.consumer.session.timeout.ms; default 45 s
	Interval     time.Duration // heartbeat interval of those members, Kafka's group.consumer.heartbeat.interval.ms; default 5 s
	KeepOffsets  time.Duration // Kafka's offsets.retention.minutes; 0 keeps offsets until their topic is deleted
	CheckEvery   time.Duration // Kafka's offsets.retention.check.interval.ms; default 10 min
}

// maxBytes limits a group's total member metadata.
const maxBytes = 64 << 20

// full reports whether groups have used their memory budget. New members are rejected at the
// limit; existing members may grow to twice the limit.
func (c *Coordinator) full(member bool) bool {
	most := c.o.Limits.MaxBytes
	if member {
		most *= 2
	}
	return c.weight.Load() >= most
}

func (l Limits) withDefaults() Limits {
	l.MinSession = cmp.Or(l.MinSession, 6*time.Second)
	l.MaxSession = cmp.Or(l.MaxSession, 30*time.Minute)
	l.MaxSize = cmp.Or(l.MaxSize, 10_000)
	l.MaxBytes = cmp.Or(l.MaxBytes, 128<<20)
	l.Session = cmp.Or(l.Session, 45*time.Second)
	l.Interval = cmp.Or(l.Interval, 5*time.Second)
	l.CheckEvery = cmp.Or(l.CheckEvery, 10*time.Minute)
	return l
}

func (l Limits) classic() classic.Limits {
	return classic.Limits{InitialDelay: l.InitialDelay, MaxSize: l.MaxSize, MaxBytes: maxBytes}
}

func (l Limits) modern() modern.Limits {
	return modern.Limits{Session: l.Session, MaxSize: l.MaxSize, MaxBytes: maxBytes}
}

// Options configure a Coordinator.
type Options struct {
	// Assigner spreads the slots over a cluster. Without it, a node takes every slot that is free.
	Assigner Assigner

	Node       Node
	Store      control.Store
	Session    control.Session
	Limits     Limits
	Clock      *ageclock.Clock       // by which offsets expire; nil trusts Node.Now
	WatchEvery time.Duration         // interval between slot ownership checks; 0 on a standalone node
	Log        hclog.Logger          // nil: nothing is logged
	Registerer prometheus.Registerer // nil: metrics are kept, but not exposed
}

// Coordinator serves consumer group requests. All methods are safe for concurrent use.
type Coordinator struct {
	o       Options
	metrics *metrics
	calls   atomic.Uint64 // source of request IDs
	seen    atomic.Pointer[topicSnapshot]
	weight  atomic.Int64 // memory of all groups that have an owner; each owner adds its changes

	adopted notify.Signal // signals that slots was read again

	life    context.Context // bounds the owners and background tasks
	endLife context.CancelFunc
	tasks   sync.WaitGroup

	mu     sync.Mutex // guards the fields below; never held while blocking
	owners map[string]*owner
	terms  [control.SlotCount]*term // nil if another node holds the slot
	slots  control.Slots            // as last seen
	closed bool
}

// Open returns a coordinator with the stored group memberships restored.
func Open(ctx context.Context, o Options) (*Coordinator, error) {
	o.Limits = o.Limits.withDefaults()
	if o.Log == nil {
		o.Log = hclog.NewNullLogger()
	}
	c := &Coordinator{o: o, owners: map[string]*owner{}}
	c.metrics = newMetrics(o.Registerer, c)
	c.life, c.endLife = context.WithCancel(context.WithoutCancel(ctx))
	if err := c.refreshSlots(ctx); err != nil {
		return nil, errors.Join(tiers.E(tiers.Other, "start", "", "read groups from the control database: %w", err), c.Close(ctx))
	}
	c.tasks.Go(c.expireLoop)
	if o.WatchEvery > 0 {
		c.tasks.Go(c.watch)
	}
	return c, nil
}

// Close stops all groups. Pending requests fail with NotCoordinator; membership survives a
// restart.
func (c *Coordinator) Close(context.Context) error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.endLife()
	c.tasks.Wait()
	return nil
}

// enter returns the owner of a group with a nonempty ID, and keeps it alive until leave.
func (c *Coordinator) enter(id string) (*owner, error) {
	if err := named(id); err != nil {
		return nil, err
	}
	return c.enterAny(id)
}

func named(id string) error {
	if id == "" {
		return tiers.E(tiers.InvalidGroupID, "find group", "", "the group id is empty: set group.id")
	}
	return nil
}

// enterAny is like enter but allows an empty group id, as Kafka does for offset commits and group
// deletion.
func (c *Coordinator) enterAny(id string) (*owner, error) { return c.enterUnless(c.o.Node.Fenced, id) }

// enterMember is like enter, for the heartbeat of an existing member. It is served during a database
// outage, so that the member keeps its assignment.
func (c *Coordinator) enterMember(id string) (*owner, error) {
	n, ok := c.o.Node.(interface{ FencedForReads() error })
	if !ok || id == "" {
		return c.enter(id)
	}
	return c.enterUnless(n.FencedForReads, id)
}

func (c *Coordinator) enterUnless(fenced func() error, id string) (*owner, error) {
	if len(id) > control.MaxGroupID { // such a group could never be saved, so its owner would never exit
		return nil, tiers.E(tiers.InvalidGroupID, "find group", "", "the group id must be at most %d bytes, got %d", control.MaxGroupID, len(id))
	}
	if err := fenced(); err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	t, err := c.termOf(id)
	if err != nil {
		return nil, err
	}
	o := c.owners[id]
	if o == nil {
		o = newOwner(c, t, id)
		c.owners[id] = o
		c.tasks.Go(o.loop)
	}
	o.users++
	return o, nil
}

func (c *Coordinator) leave(o *owner) {
	c.mu.Lock()
	o.users--
	c.mu.Unlock()
	select {
	case o.left <- struct{}{}:
	default: // a notification is already pending
	}
}

// retire unregisters an idle group's owner unless a caller is using it.
func (c *Coordinator) retire(o *owner) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if o.users > 0 {
		return false
	}
	if c.owners[o.id] == o { // otherwise the term has ended
		delete(c.owners, o.id)
	}
	return true
}
