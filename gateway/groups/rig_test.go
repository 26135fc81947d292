package groups

import (
	"context"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/groups/classic"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
)

// rig is a coordinator of a real broker on a disk in memory.
type rig struct {
	*Coordinator
	t      *testing.T
	broker *broker.Broker
	store  control.Store
}

func newRig(t *testing.T) *rig {
	t.Helper()
	ctx, disk, store := t.Context(), mem.New(), model.New(model.Options{})
	d, err := local.OpenDisk(disk, "/data", hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	session, err := store.OpenSession(ctx, 1)
	if err != nil {
		t.Fatal(err)
	}
	b, err := broker.Open(ctx, broker.Options{
		Node: broker.Node{ID: 1}, Session: session, Store: store, FS: disk, DataDir: "/data", Disk: d, Scheduler: partition.NewPool(1),
	})
	if err != nil {
		t.Fatal(err)
	}
	c, err := Open(ctx, Options{Node: NodeOf(b), Store: store, Session: session, Limits: Limits{KeepOffsets: time.Hour}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx := context.WithoutCancel(ctx)
		for what, f := range map[string]func(context.Context) error{"groups": c.Close, "broker": b.Close} {
			if err := f(ctx); err != nil {
				t.Errorf("close %s: %v", what, err)
			}
		}
		if err := d.Close(); err != nil {
			t.Errorf("close disk: %v", err)
		}
	})
	return &rig{c, t, b, store}
}

// plainNode is a node with one topic, t, of four partitions, and no logs.
type plainNode struct{ topic control.Topic }

func (plainNode) Now() time.Time { return time.Now() }

func (plainNode) Fenced() error { return nil }

func (n plainNode) Topic(name string) (control.Topic, bool) { return n.topic, name == n.topic.Name }

func (n plainNode) TopicByID(id tiers.TopicID) (control.Topic, bool) {
	return n.topic, id == n.topic.ID
}

func (n plainNode) Topics() []control.Topic { return []control.Topic{n.topic} }

func (plainNode) Log(topic string, _ int32) (Log, error) {
	return nil, tiers.E(tiers.NotLeader, "find partition", topic, "it has no logs")
}

// stand is a coordinator over a control database that outlives it: what a test in a
// synctest bubble needs.
type stand struct {
	*Coordinator
	t     *testing.T
	store control.Store
	node  plainNode
	lim   Limits
	id    tiers.NodeID
	watch time.Duration
}

func newStand(t *testing.T, store control.Store, lim Limits) *stand {
	t.Helper()
	s := &stand{t: t, store: store, lim: lim, id: 1}
	session, err := store.OpenSession(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	if s.node.topic, err = store.CreateTopic(t.Context(), session, control.NewTopic{Name: "t", Partitions: 4}); err != nil {
		t.Fatal(err)
	}
	s.start()
	return s
}

// start begins as a node does, whether or not the last one was closed.
func (s *stand) start() {
	s.t.Helper()
	session, err := s.store.OpenSession(s.t.Context(), s.id)
	if err != nil {
		s.t.Fatal(err)
	}
	s.Coordinator, err = Open(s.t.Context(), Options{Node: s.node, Store: s.store, Session: session, Limits: s.lim, WatchEvery: s.watch})
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *stand) stop() {
	s.t.Helper()
	if err := s.Close(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
}

// member is a consumer that has done what a client library does.
type member struct {
	s          *stand
	group      string
	who        classic.Identity
	generation int32
	leader     bool
	members    []classic.JoinedMember
}

func (m *member) request() classic.Join {
	return classic.Join{
		Identity: m.who, NewID: m.who.Instance + "new", ClientID: "client", Host: "127.0.0.1", Session: 10 * time.Second, Rebalance: 30 * time.Second,
		ProtocolType: classic.ConsumerProtocol, Protocols: []classic.Protocol{{Name: "range", Metadata: []byte("\x00\x01\x00\x00\x00\x01\x00\x01t\x00\x00\x00\x00")}},
	}
}

func (m *member) join(name string) error {
	j := m.request()
	j.NewID = name
	got, err := m.s.Join(m.s.t.Context(), m.group, j)
	if err == nil {
		m.who.Member, m.generation, m.leader, m.members = got.Member, got.Generation, got.Leader == got.Member, got.Members
	}
	return err
}

func (m *member) sync() error {
	to := map[string][]byte{}
	for _, o := range m.members {
		to[o.Member] = []byte("\x00\x01\x00\x00\x00\x01\x00\x01t\x00\x00\x00\x01\x00\x00\x00\x00") // t-0
	}
	_, err := m.s.Sync(m.s.t.Context(), m.group, classic.Sync{Identity: m.who, Generation: m.generation, Assignments: to})
	return err
}

func (m *member) beat() error {
	return m.s.Heartbeat(m.s.t.Context(), m.group, m.who, m.generation)
}

func (m *member) commit(offset tiers.Offset) error {
	return m.s.CommitAs(m.s.t.Context(), m.group, m.who, m.generation, []Commit{{Topic: "t", Offset: offset, Epoch: tiers.NoEpoch}})[0]
}

// offset is what the group committed for partition 0.
func (s *stand) offset(group string) tiers.Offset {
	s.t.Helper()
	have, err := s.Fetch(s.t.Context(), group)
	if err != nil {
		s.t.Fatal(err)
	}
	o, ok := have[tiers.TopicPartition{Topic: "t"}]
	if !ok {
		return tiers.NoOffset
	}
	return o.Offset
}

// started returns members that consume.
func (s *stand) started(group string, n int) []*member {
	s.t.Helper()
	ms := make([]*member, n)
	errs := make(chan error, n)
	for i := range ms {
		ms[i] = &member{s: s, group: group}
		go func() {
			err := ms[i].join(string(rune('a' + i)))
			if err == nil {
				err = ms[i].sync()
			}
			errs <- err
		}()
	}
	for range ms {
		if err := <-errs; err != nil {
			s.t.Fatal(err)
		}
	}
	return ms
}

func wantKind(t *testing.T, what string, err error, kind tiers.Kind) {
	t.Helper()
	if (err == nil) != (kind == 0) || tiers.KindOf(err) != kind {
		t.Errorf("%s: %v, want %q", what, err, kind)
	}
}
