package importer

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
)

// migration is a source that changes at random while it is being imported.
type migration struct {
	*rig
	random         *rand.Rand
	source, target *testenv.Node
	plain, txn     *kgo.Client
	follower       *Import
	quirks         quirks
	keys           int // that are unique

	topics  []*changingTopic
	created int
	left    []string // deleted in the source after they were copied
}

type changingTopic struct {
	name       string
	partitions int32
	compacted  bool     // at some time
	local      settings // changed on the target, or given with --set
	follower   *Import  // that last copied it
}

func (m *migration) options(set settings) Options {
	source, err := NewCluster([]string{m.source.KafkaAddr()}, m.quirks.dialer())
	m.must(err)
	m.Cleanup(source.Close)
	return Options{
		Source: source, Admin: m.target.Admin(), Configs: set, Wait: true, Confirm: func(string) bool { return true },
	}
}

func (m *migration) connect() {
	m.plain = m.client(m.source.KafkaAddr(), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ManualFlushing())
	m.txn = m.client(m.source.KafkaAddr(), kgo.TransactionalID("x"))
}

func (m *migration) pick(values ...string) string { return values[m.random.IntN(len(values))] }

func (m *migration) create() {
	t := &changingTopic{name: fmt.Sprint("t", m.created), partitions: 1 + m.random.Int32N(2), local: settings{}}
	m.source.CreateTopic(t.name, t.partitions, nil)
	m.topics, m.created = append(m.topics, t), m.created+1
}

// write produces one batch. Each key with the prefix wrongTime has a later timestamp than all before it.
func (m *migration) write(cl *kgo.Client, t *changingTopic, partition int32, keys ...string) {
	var results kgo.FirstErrPromise
	for _, key := range keys {
		r := &kgo.Record{Topic: t.name, Partition: partition, Key: []byte(key), Value: fmt.Append(nil, m.random.Int())}
		if key == wrongTime || key == wrongOffsets {
			m.keys++
			r.Key, r.Timestamp = fmt.Append(r.Key, m.keys), time.Now().Add(time.Duration(m.keys)*time.Minute)
		}
		cl.Produce(m.ctx, r, results.Promise())
	}
	m.must(cmp.Or(cl.Flush(m.ctx), results.Err()))
}

func (m *migration) follow() {
	m.follower.refreshed, m.follower.watchAt = time.Time{}, time.Time{}
	m.must(m.catchUp(m.follower))
	m.follower.watchGroups(m.ctx, m.follower.healthy())
	for _, t := range m.topics {
		if t.follower != m.follower {
			maps.Copy(t.local, m.follower.o.Configs)
		}
		t.follower = m.follower
	}
}

// deck returns every kind of change at least once, in a random order.
func (m *migration) deck() []string {
	actions := slices.Repeat([]string{
		"produce", "produce", "transaction", "create", "delete", "grow", "trim", "set", "set", "set here", "--set",
		"compact", "commit", "commit", "run a group", "delete group", "wrong time", "wrong offsets",
		"follow", "follow", "follow", "restart", "crash",
	}, 2)
	actions = append(actions, "gap")
	m.random.Shuffle(len(actions), func(i, j int) { actions[i], actions[j] = actions[j], actions[i] })
	return actions
}

// step makes a change in a random place, and describes it.
func (m *migration) step(action string) string {
	pick, index, admin := m.pick, m.random.IntN(len(m.topics)), m.source.Admin()
	t, group := m.topics[index], pick("g1", "g2", "named")
	p := m.random.Int32N(t.partitions)
	detail, err := admin.Topic(m.ctx, t.name)
	m.must(err)
	at := detail.Detail[p]
	offset := at.LogStart + m.random.Int64N(at.LastStable-at.LogStart+1)
	commit := func(group string) error {
		return kadm.NewClient(m.client(m.source.KafkaAddr())).CommitAllOffsets(m.ctx, group,
			kadm.Offsets{t.name: {p: {Topic: t.name, Partition: p, At: offset, LeaderEpoch: -1}}})
	}
	switch action {
	case "produce":
		m.write(m.plain, t, p, pick("a", "b", "c"), pick("a", "b", "c"), pick("d", "e"))
	case "wrong time":
		m.write(m.plain, t, p, wrongTime, wrongTime)
	case "wrong offsets":
		m.write(m.plain, t, p, wrongOffsets, wrongOffsets, wrongOffsets)
	case "gap":
		m.write(m.plain, t, p, noBatch, noBatch)
		m.follow()
	case "transaction":
		m.must(m.txn.BeginTransaction())
		m.write(m.txn, t, p, pick("a", "x"))
		m.follow()
		m.must(m.txn.EndTransaction(m.ctx, m.random.IntN(2) == 0))
	case "create":
		m.create()
	case "delete":
		if len(m.topics) > 1 && m.follower.known[m.topics[(index+1)%len(m.topics)].name] != "" {
			m.follow()
			m.must(admin.DeleteTopic(m.ctx, t.name))
			m.topics, m.left = slices.Delete(m.topics, index, index+1), append(m.left, t.name+"*")
		}
	case "grow":
		t.partitions++
		_, err = admin.AddPartitions(m.ctx, t.name, client.PartitionCount{Partitions: t.partitions})
		m.connect()
	case "trim":
		if !t.compacted {
			_, err = admin.Trim(m.ctx, t.name, p, client.Trim{To: new(client.Position(offset)), Confirm: true})
		}
	case "set":
		name := pick(retentionMs, "segment.ms")
		err = admin.AlterConfigs(m.ctx, t.name, map[string]*string{name: new(pick("3600000", "7200000", "604800000"))})
	case "set here":
		name := pick(retentionMs, "segment.ms")
		if t.follower != nil {
			t.local[name] = "99999999"
			err = m.target.Admin().AlterConfigs(m.ctx, t.name, map[string]*string{name: new(t.local[name])})
		}
	case "compact":
		t.compacted = true
		m.must(admin.AlterConfigs(m.ctx, t.name, map[string]*string{cleanupPolicy: new("compact")}))
		m.must(cmp.Or(admin.Roll(m.ctx, t.name, p), admin.Copy(m.ctx, t.name, p, true)))
		_, _ = admin.Compact(m.ctx, t.name, p) // a pass may be running already
		err = admin.AlterConfigs(m.ctx, t.name, map[string]*string{cleanupPolicy: new(pick("compact", "delete"))})
	case "--set":
		m.follower = m.planned(m.options(settings{pick(retentionMs, "segment.ms"): "88888888"}))
		m.follow()
	case "commit":
		err = commit(group)
	case "run a group": // which the source lists only meanwhile
		m.quirks.unlisted.Delete("brief")
		err = commit("brief")
		m.follow()
		m.quirks.unlisted.Store("brief", true)
	case "delete group":
		_ = admin.DeleteGroup(m.ctx, group) // it need not exist
	case "follow":
		m.follow()
	case "crash":
		m.target = m.target.Kill()
		fallthrough
	case "restart":
		m.follower = m.planned(m.options(nil))
	}
	m.must(err)
	return fmt.Sprintf("%s %s/%d", action, t.name, p)
}

// consume returns what a read_committed consumer sees of a topic whose partitions end with the key
// "last". Of a compacted topic, only the newest record of each key counts.
func (m *migration) consume(node *testenv.Node, t *changingTopic) []string {
	cl := m.client(node.KafkaAddr(), kgo.ConsumeTopics(t.name), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer cl.Close()
	seen := map[string]string{}
	for left := t.partitions; left > 0; {
		fetches := cl.PollFetches(m.ctx)
		m.must(fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			line := fmt.Sprintf("%d@%d %d %s=%s", r.Partition, r.Offset, r.Timestamp.UnixMilli(), r.Key, r.Value)
			if hasKey(r, wrongTime) {
				listed, err := kadm.NewClient(cl).ListOffsetsAfterMilli(m.ctx, r.Timestamp.UnixMilli(), t.name)
				m.must(err)
				line += fmt.Sprint(", found by time at ", listed[t.name][r.Partition].Offset)
			}
			switch {
			case hasKey(r, noBatch) && node == m.source:
			case t.compacted:
				seen[fmt.Sprintf("%d %s", r.Partition, r.Key)] = line
			default:
				seen[line] = line
			}
			if string(r.Key) == "last" {
				left--
			}
		})
	}
	return slices.Sorted(maps.Values(seen))
}

// state returns a node's records, settings and group offsets.
func (m *migration) state(node *testenv.Node, overrides bool) (lines []string) {
	for _, t := range m.topics {
		lines = append(append(lines, t.name), m.consume(node, t)...)
		detail, err := node.Admin().Topic(m.ctx, t.name)
		m.must(err)
		for i, p := range detail.Detail {
			lines = append(lines, fmt.Sprintf("%s/%d ends at %d", t.name, i, p.LogEnd))
		}
		entries, err := node.Admin().Configs(m.ctx, t.name)
		m.must(err)
		for _, e := range entries {
			if overrides {
				e.Value = cmp.Or(t.local[e.Name], e.Value)
			}
			lines = append(lines, e.Name+"="+e.Value)
		}
	}
	for _, name := range []string{"g1", "g2", "named", "brief"} {
		g, _ := node.Admin().Group(m.ctx, name) // it need not exist
		for _, o := range g.Offsets {
			lines = append(lines, fmt.Sprint(name, " ", o.Topic, o.Partition, o.Committed, o.LogStart, o.End))
		}
	}
	return lines
}

// cutOver runs the final step beside a follower. The source goes on changing while a transaction delays it.
func (m *migration) cutOver() {
	m.must(m.txn.BeginTransaction())
	m.write(m.txn, m.topics[0], 0, "x")
	o := m.options(settings{m.pick(retentionMs, "segment.ms", "max.message.bytes"): "77777777"})
	o.Groups = []string{"named"}
	follower, final := m.planned(m.options(nil)), m.planned(o)
	done := make(chan error, 2)
	go func() { done <- follower.Follow(m.ctx) }()
	go func() { done <- final.Finish(m.ctx) }()
	m.await("the final step to wait", func() bool { return m.warned("waiting for") || len(done) > 0 })
	for _, action := range []string{"create", "set", "commit", "wrong time", "wrong offsets", "produce"} {
		m.Log(m.step(action))
	}
	for _, t := range m.topics {
		maps.Copy(t.local, o.Configs)
		for p := range t.partitions {
			m.write(m.plain, t, p, "last")
		}
	}
	m.write(m.plain, m.topics[len(m.topics)-1], 0, noBatch)
	m.must(m.txn.EndTransaction(m.ctx, m.random.IntN(2) == 0))
	m.must(<-done)
	m.must(<-done)
}

func migrate(t *testing.T, seed uint64) {
	t.Helper()
	m := &migration{rig: newRig(t), random: rand.New(rand.NewPCG(seed, 0))}
	m.source, m.target = testenv.Start(t), testenv.Start(t)
	m.quirks.unlisted.Store("named", true)
	m.connect()
	m.create()
	m.follower = m.planned(m.options(nil))
	for _, action := range m.deck() {
		t.Log(m.step(action))
	}
	m.cutOver()

	names := m.left
	for _, topic := range m.topics {
		names = append(names, topic.name)
	}
	slices.Sort(names)
	if fmt.Sprint(names) != "["+m.rig.topics(m.target.Admin())+"]" {
		t.Errorf("the topics are %s, want %s", m.rig.topics(m.target.Admin()), names)
	}
	if want, got := m.state(m.source, true), m.state(m.target, false); !slices.Equal(got, want) {
		only := func(a, b []string) []string {
			return slices.DeleteFunc(slices.Clone(a), func(line string) bool { return slices.Contains(b, line) })
		}
		t.Errorf("only the copy has %q, and only the source %q; the warnings are %q",
			only(got, want), only(want, got), m.warnings)
	}
}

func TestSeededImportOfAChangingSource(t *testing.T) {
	t.Parallel()
	seeds := uint64(2)
	if os.Getenv("STRANDLINE_SOAK") != "" {
		seeds = 40
	}
	for seed := range seeds {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			t.Parallel()
			migrate(t, seed)
		})
	}
}
