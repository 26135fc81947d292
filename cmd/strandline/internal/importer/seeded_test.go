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

	topics  []*changingTopic
	created int
	left    []string // deleted in the source after they were copied
}

type changingTopic struct {
	name       string
	partitions int32
	compacted  bool     // at some time
	local      settings // changed on the target
	here       bool
}

func (m *migration) options() Options {
	return Options{
		Source: m.cluster(m.source.KafkaAddr()), Admin: m.target.Admin(), Wait: true,
		Confirm: func(string) bool { return true },
	}
}

func (m *migration) create() {
	t := &changingTopic{name: fmt.Sprint("t", m.created), partitions: 1 + m.random.Int32N(2), local: settings{}}
	m.source.CreateTopic(t.name, t.partitions, nil)
	m.topics, m.created = append(m.topics, t), m.created+1
}

func (m *migration) write(cl *kgo.Client, t *changingTopic, partition int32, keys ...string) {
	var records []*kgo.Record
	for _, key := range keys {
		records = append(records,
			&kgo.Record{Topic: t.name, Partition: partition, Key: []byte(key), Value: fmt.Append(nil, m.random.Int())})
	}
	m.must(cl.ProduceSync(m.ctx, records...).FirstErr())
}

func (m *migration) follow() {
	m.follower.refreshed = time.Time{}
	m.must(m.catchUp(m.follower))
	m.follower.watchGroups(m.ctx)
	for _, t := range m.topics {
		t.here = true
	}
}

// step makes one random change, and returns its name.
func (m *migration) step() string {
	pick := func(values ...string) string { return values[m.random.IntN(len(values))] }
	index, admin := m.random.IntN(len(m.topics)), m.source.Admin()
	t, group := m.topics[index], pick("g1", "g2", "g3")
	p := m.random.Int32N(t.partitions)
	detail, err := admin.Topic(m.ctx, t.name)
	m.must(err)
	at := detail.Detail[p]
	offset := at.LogStart + m.random.Int64N(at.LastStable-at.LogStart+1)
	action := pick("produce", "produce", "produce", "transaction", "create", "delete", "grow", "trim", "set", "set",
		"set here", "compact", "commit", "commit", "delete group", "follow", "follow", "follow", "restart", "crash")
	switch action {
	case "produce":
		m.write(m.plain, t, p, pick("a", "b", "c"), pick("a", "b", "c"), pick("d", "e"))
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
		m.plain, m.txn = m.client(m.source.KafkaAddr()), m.client(m.source.KafkaAddr(), kgo.TransactionalID("x"))
	case "trim":
		if !t.compacted {
			_, err = admin.Trim(m.ctx, t.name, p, client.Trim{To: new(client.Position(offset)), Confirm: true})
		}
	case "set":
		name := pick(retentionMs, "segment.ms")
		err = admin.AlterConfigs(m.ctx, t.name, map[string]*string{name: new(pick("3600000", "7200000", "604800000"))})
	case "set here":
		if name := pick(retentionMs, "segment.ms"); t.here {
			t.local[name] = "99999999"
			err = m.target.Admin().AlterConfigs(m.ctx, t.name, map[string]*string{name: new(t.local[name])})
		}
	case "compact":
		t.compacted = true
		m.must(admin.AlterConfigs(m.ctx, t.name, map[string]*string{cleanupPolicy: new("compact")}))
		m.must(cmp.Or(admin.Roll(m.ctx, t.name, p), admin.Copy(m.ctx, t.name, p, true)))
		_, _ = admin.Compact(m.ctx, t.name, p) // a pass may be running already
		err = admin.AlterConfigs(m.ctx, t.name, map[string]*string{cleanupPolicy: new(pick("compact", "delete"))})
	case "commit":
		err = kadm.NewClient(m.client(m.source.KafkaAddr())).CommitAllOffsets(m.ctx, group,
			kadm.Offsets{t.name: {p: {Topic: t.name, Partition: p, At: offset, LeaderEpoch: -1}}})
	case "delete group":
		_ = admin.DeleteGroup(m.ctx, group) // it need not exist
	case "follow":
		m.follow()
	case "crash":
		m.target = m.target.Kill()
		fallthrough
	case "restart":
		m.follower = m.planned(m.options())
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
			if t.compacted {
				seen[fmt.Sprintf("%d %s", r.Partition, r.Key)] = line
			} else {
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
		entries, err := node.Admin().Configs(m.ctx, t.name)
		m.must(err)
		for _, e := range entries {
			if overrides {
				e.Value = cmp.Or(t.local[e.Name], e.Value)
			}
			lines = append(lines, e.Name+"="+e.Value)
		}
	}
	for _, name := range []string{"g1", "g2", "g3"} {
		g, _ := node.Admin().Group(m.ctx, name) // it need not exist
		for _, o := range g.Offsets {
			lines = append(lines, fmt.Sprint(name, " ", o.Topic, o.Partition, o.Committed, o.LogStart, o.End))
		}
	}
	return lines
}

func migrate(t *testing.T, seed uint64) {
	t.Helper()
	m := &migration{rig: newRig(t), random: rand.New(rand.NewPCG(seed, 0))}
	m.source, m.target = testenv.Start(t), testenv.Start(t)
	m.plain, m.txn = m.client(m.source.KafkaAddr()), m.client(m.source.KafkaAddr(), kgo.TransactionalID("x"))
	m.create()
	m.follower = m.planned(m.options())
	for range 50 {
		t.Log(m.step())
	}
	for _, topic := range m.topics {
		for p := range topic.partitions {
			m.write(m.plain, topic, p, "last")
		}
	}
	followed := make(chan error, 1)
	go func() { followed <- m.follower.Follow(m.ctx) }()
	m.must(m.planned(m.options()).Finish(m.ctx))
	m.must(<-followed)

	names := m.left
	for _, topic := range m.topics {
		names = append(names, topic.name)
	}
	if slices.Sort(names); fmt.Sprint(names) != "["+m.rig.topics(m.target.Admin())+"]" {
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
