package broker

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
)

// CreateTopic is a request to create a topic.
type CreateTopic struct {
	Name        string
	Partitions  int32
	Replication int16
	Assignment  map[int32][]tiers.NodeID // by partition; nil places the replicas automatically
	Configs     map[string]*string       // nil values are absent
	CheckOnly   bool
}

// CreateTopic validates the request and, unless CheckOnly is set, creates the topic. A partition
// count or replication factor of -1 selects the default. It returns once the partitions are open or
// ctx ends.
func (b *Broker) CreateTopic(ctx context.Context, r CreateTopic) (control.Topic, error) {
	topics, errs := b.CreateTopics(ctx, []CreateTopic{r})
	return topics[0], errs[0]
}

// CreateTopics is CreateTopic for several topics, which share the writes to the bucket. It returns a
// topic and an error for each request.
func (b *Broker) CreateTopics(ctx context.Context, requests []CreateTopic) ([]control.Topic, []error) {
	return b.createTopics(ctx, requests, nil)
}

// createTopics is CreateTopics with the state of an import, which is nil for ordinary topics.
func (b *Broker) createTopics(ctx context.Context, requests []CreateTopic, imported map[string]string) ([]control.Topic, []error) {
	const op = "create topic"
	topics, errs, wanted := make([]control.Topic, len(requests)), make([]error, len(requests)), make([]control.NewTopic, len(requests))
	var valid []int
	placed := slices.Clip(b.Catalog().Topics())
	for i, r := range requests {
		switch wanted[i], errs[i] = b.prepare(ctx, r, placed, imported); {
		case errs[i] != nil:
		case r.CheckOnly:
			topics[i], errs[i] = preview(wanted[i]), checkFree(b.Catalog(), r.Name)
			errs[i] = cmp.Or(errs[i], b.o.Format.Check(b.settings.LevelOf(wanted[i].Configs)))
		default:
			valid, placed = append(valid, i), append(placed, preview(wanted[i]))
		}
	}
	if len(valid) == 0 {
		return topics, errs
	}
	attaches := slices.ContainsFunc(wanted, func(t control.NewTopic) bool {
		return slices.ContainsFunc(topicconfig.PolicySettingNames(), func(name string) bool { return t.Configs[name] != "" })
	})
	err := b.updates.changeWithPolicies(ctx, attaches, op, requests[valid[0]].Name, func(*Catalog) error { return nil }, func(ctx context.Context) error {
		for _, i := range valid {
			if errs[i] = b.admitSettings(ctx, nil, wanted[i].Configs); errs[i] == nil {
				_, errs[i] = b.o.Store.CreateTopic(ctx, b.o.Session, wanted[i]) // rejects a name that is taken
			}
		}
		return nil
	})
	for _, i := range valid {
		if errs[i] = cmp.Or(errs[i], err); errs[i] == nil {
			topics[i], errs[i] = b.awaitTopic(ctx, op, wanted[i].Name)
		}
	}
	b.awaitLeaders(ctx, topics...)
	return topics, errs
}

// prepare validates a request and its policies, and places its partitions, given the existing
// topics.
func (b *Broker) prepare(ctx context.Context, r CreateTopic, placed []control.Topic, imported map[string]string) (want control.NewTopic, err error) {
	if r.Configs, err = b.configs.ResolveConfigs(ctx, r.Configs); err != nil {
		return want, err
	}
	if want, err = b.checkCreate(r, placed, imported); err != nil {
		return want, err
	}
	if _, err = b.configs.Try(ctx, nil, want.Configs); err != nil {
		return want, err
	}
	empty := control.Topic{Name: want.Name, Partitions: preview(want).Partitions}
	return want, cmp.Or(b.settings.CheckRewritable("create topic", empty, want.Configs),
		b.configs.CheckFit(ctx, empty, want.Configs))
}

func preview(n control.NewTopic) control.Topic {
	t := control.Topic{Name: n.Name, Configs: n.Configs}
	for i := range n.Partitions {
		p := control.Partition{Index: i}
		if n.Replicas != nil {
			p.Replicas = n.Replicas[i]
		}
		t.Partitions = append(t.Partitions, p)
	}
	return t
}

// awaitTopic waits until each partition of a topic has had one attempt to open, and returns the
// topic.
func (b *Broker) awaitTopic(ctx context.Context, op, name string) (control.Topic, error) {
	e, ok := b.Catalog().byName[name]
	if !ok { // deleted in the meantime
		return control.Topic{}, tiers.E(tiers.UnknownTopicOrPartition, op, name, "the topic was deleted during the request")
	}
	awaitTried(ctx, e.slots)
	return e.topic, nil
}

// checkFree returns TopicExists if the name is taken, or InvalidTopic if it collides with another
// in metric names.
func checkFree(c *Catalog, name string) error {
	if _, ok := c.Topic(name); ok {
		return control.Clash(name, name)
	}
	if other, ok := c.clash(name); ok {
		return control.Clash(name, other)
	}
	return nil
}

// checkCreate validates a request and converts it for the control database.
func (b *Broker) checkCreate(r CreateTopic, placed []control.Topic, imported map[string]string) (control.NewTopic, error) {
	if err := CheckTopicName(r.Name); err != nil {
		return control.NewTopic{}, err
	}
	n, err := b.partitionCount(r)
	if err != nil {
		return control.NewTopic{}, err
	}
	if err = b.checkReplication(r); err != nil {
		return control.NewTopic{}, err
	}
	configs := make(map[string]string, len(r.Configs))
	for name, v := range r.Configs {
		if v != nil {
			configs[name] = *v
		}
	}
	configs, err = b.settings.Check("create topic", r.Name, configs)
	if err != nil {
		return control.NewTopic{}, err
	}
	if err := topicconfig.KeepImport("create topic", control.Topic{Name: r.Name, Configs: imported}, configs); err != nil {
		return control.NewTopic{}, err
	}
	b.settings.MarkActivation(nil, configs, b.o.Format.Level(), b.o.Clock.Later(b.o.Now()))
	b.settings.ApplyDisklessDefault(configs, b.o.Format.Level())
	if err := b.switcher.checkObjectFirst("create topic", r.Name); err != nil && topicconfig.Diskless(configs) {
		return control.NewTopic{}, err
	}
	want := control.NewTopic{Name: r.Name, Partitions: n, Configs: configs}
	if b.o.Peers && r.Assignment != nil {
		for i := range n {
			want.Replicas = append(want.Replicas, r.Assignment[i])
		}
		return want, nil
	}
	want.Replicas, err = b.place(placed, r.Name, 0, n, r.Replication)
	return want, err
}

func (b *Broker) partitionCount(r CreateTopic) (int32, error) {
	const op = "create topic"
	if r.Assignment != nil {
		if r.Partitions != -1 || r.Replication != -1 {
			return 0, tiers.E(tiers.InvalidRequest, op, r.Name,
				"with a replica assignment, the partition count and the replication factor must be -1")
		}
		return int32(len(r.Assignment)), b.checkAssignment(r.Name, r.Assignment)
	}
	n := r.Partitions
	if n == -1 {
		n = b.o.DefaultPartitions
	}
	if n < 1 || n > control.MaxPartitions {
		return 0, tiers.E(tiers.InvalidPartitions, op, r.Name, "invalid partition count %d: choose 1 to %d, or -1 for the default of %d",
			r.Partitions, control.MaxPartitions, b.o.DefaultPartitions)
	}
	return n, nil
}

func (b *Broker) checkReplication(r CreateTopic) error {
	if b.o.Peers || b.o.AnyReplication || r.Replication == 1 || r.Replication == -1 {
		return nil
	}
	return tiers.E(tiers.InvalidReplicationFactor, "create topic", r.Name,
		"replication factor %d needs a cluster: on a single node, use 1 or -1, or set topics.accept_any_replication",
		r.Replication)
}

// checkAssignment requires consecutive partitions from 0, and on a single node that they are
// assigned to it.
func (b *Broker) checkAssignment(topic string, a map[int32][]tiers.NodeID) error {
	const op = "create topic"
	if len(a) == 0 || len(a) > control.MaxPartitions {
		return tiers.E(tiers.InvalidPartitions, op, topic, "the replica assignment has %d partitions; it must have 1 to %d", len(a), control.MaxPartitions)
	}
	for i := range int32(len(a)) {
		nodes, ok := a[i]
		if !ok {
			return tiers.E(tiers.InvalidReplicaAssignment, op, topic, "partition %d is missing from the assignment: number the partitions consecutively from 0", i)
		}
		if !b.o.Peers && !slices.Equal(nodes, []tiers.NodeID{b.o.Node.ID}) {
			return tiers.E(tiers.InvalidReplicaAssignment, op, topic, "partition %d is assigned to nodes %v, but the only node is %d", i, nodes, b.o.Node.ID)
		}
	}
	return nil
}

// AutoCreate creates a topic that a client requested. It returns UnknownTopicOrPartition if
// automatic creation is disabled. Concurrent requests for the same name create one topic.
func (b *Broker) AutoCreate(ctx context.Context, name string) (control.Topic, error) {
	const op = "auto-create topic"
	if t, ok := b.Catalog().Topic(name); ok {
		return t, nil
	}
	if err := CheckTopicName(name); err != nil {
		return control.Topic{}, err
	}
	if !b.o.AutoCreate {
		return control.Topic{}, tiers.E(tiers.UnknownTopicOrPartition, op, name, "the topic does not exist and topics.auto_create is off: create the topic first")
	}
	t, err := b.CreateTopic(ctx, CreateTopic{Name: name, Partitions: -1, Replication: -1})
	if tiers.KindOf(err) == tiers.TopicExists {
		if there, ok := b.Catalog().Topic(name); ok {
			return there, nil
		}
	}
	return t, err
}

// AddPartitions raises a topic's partition count.
func (b *Broker) AddPartitions(ctx context.Context, topic string, n int32, checkOnly bool) (control.Topic, error) {
	return b.AddAssignedPartitions(ctx, topic, n, nil, checkOnly)
}

// AddAssignedPartitions is AddPartitions with the replicas of each new partition. Nil places them
// automatically, and a single node ignores them.
func (b *Broker) AddAssignedPartitions(ctx context.Context, topic string, n int32, assigned [][]tiers.NodeID, checkOnly bool) (control.Topic, error) {
	const op = "add partitions"
	var id tiers.TopicID
	var replicas [][]tiers.NodeID
	decide := func(c *Catalog) error {
		t, ok := c.Topic(topic)
		if !ok {
			return tiers.E(tiers.UnknownTopicOrPartition, op, topic, "there is no such topic")
		}
		id = t.ID
		if slices.ContainsFunc(t.Partitions, isPending) {
			return tiers.E(tiers.InvalidRequest, op, topic, "the topic's switch to object-first storage is pending: wait for the switch to proceed, or run `strandline topic switch --abort`")
		}
		if err := control.CheckCount(topic, len(t.Partitions), n); err != nil {
			return err
		}
		var err error
		if replicas, err = b.placeAdded(c, t, n, assigned); err == nil && checkOnly {
			return errDone
		}
		return err
	}
	err := b.updates.change(ctx, op, topic, decide, func(ctx context.Context) error {
		_, err := b.o.Store.AddPartitions(ctx, b.updates.validated(), id, n, replicas...)
		return err
	})
	if errors.Is(err, errDone) {
		t, _ := b.Catalog().Topic(topic)
		t.Partitions = control.NewPartitions(b.o.Node.ID, 0, 0, n, nil)
		return t, nil
	}
	if err != nil {
		return control.Topic{}, err
	}
	t, err := b.awaitTopic(ctx, op, topic)
	b.awaitLeaders(ctx, t)
	return t, err
}

// placeAdded returns the replicas of the partitions that raise a topic's count to n.
func (b *Broker) placeAdded(c *Catalog, t control.Topic, n int32, assigned [][]tiers.NodeID) ([][]tiers.NodeID, error) {
	has, factor := int32(len(t.Partitions)), -1
	if has > 0 {
		factor = t.Partitions[0].ReplicationFactor()
	}
	if assigned == nil || b.o.Cluster == nil {
		return b.place(c.Topics(), t.Name, has, n-has, int16(factor))
	}
	if slices.ContainsFunc(assigned, func(ids []tiers.NodeID) bool { return len(ids) != factor }) {
		return nil, tiers.E(tiers.InvalidReplicaAssignment, "add partitions", t.Name, "the replica assignment must give each new partition the topic's replication factor, %d", factor)
	}
	return assigned, control.CheckReplicas(t.Name, int(n-has), assigned, func(id tiers.NodeID) bool { return b.o.Cluster.State().Node(id) != nil })
}
