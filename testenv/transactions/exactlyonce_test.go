package transactions

// Exactly-once applications on franz-go.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/testenv/internal/drive"
	"github.com/strandline-io/strandline/testenv/internal/secrets"
)

// A franz-go application copies a topic, aborts every third transaction, and pipelines its batches
// (KAFKA-14904).
func TestExactlyOnceCopy(t *testing.T) {
	inEveryMode(t, func(t *testing.T, modern bool, settings map[string]string) {
		t.Helper()
		n := startLog(t, 1, settings)
		n.CreateTopic("input", 1, nil)
		ctx, cancel := n.Context()
		defer cancel()
		var want []string
		source := drive.Client(t, n, kgo.DefaultProduceTopic("input"))
		for i := range 60 {
			want = append(want, fmt.Sprintf("%0300d", i))
			must(t, source.ProduceSync(ctx, kgo.StringRecord(want[i])).FirstErr())
		}
		s, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(n.KafkaAddr()), protocolOf(modern), kgo.TransactionalID("copy"),
			kgo.ConsumerGroup("g"), kgo.ConsumeTopics("input"), kgo.DefaultProduceTopic("log"), kgo.ProducerBatchMaxBytes(512),
			kgo.FetchMaxWait(10*time.Millisecond))
		must(t, err)
		defer s.Close()
		for round, copied := 0, 0; copied < len(want); round++ {
			fetches := s.PollRecords(ctx, 15)
			must(t, fetches.Err(), s.Begin())
			var out []*kgo.Record
			fetches.EachRecord(func(r *kgo.Record) { out = append(out, kgo.SliceRecord(r.Value)) })
			must(t, s.ProduceSync(ctx, out...).FirstErr())
			committed, err := s.End(ctx, round%3 != 1)
			if must(t, err); committed {
				copied += len(out)
			}
		}
		wantVisible(t, n, 0, want...)
	})
}

// counter counts the keys of "events" into "counts", which is also its changelog.
type counter struct {
	t       *testing.T
	n       *testenv.Node
	session *kgo.GroupTransactSession
	counts  map[string]int
	want    map[string]int
}

// start runs the application without local state. It fences its predecessor, and then restores the
// counts, each of which must be one above the previous one of its key.
func (c *counter) start() {
	c.t.Helper()
	ctx, cancel := c.n.Context()
	defer cancel()
	var err error
	c.session, err = kgo.NewGroupTransactSession(kgo.SeedBrokers(c.n.KafkaAddr()), kgo.TransactionalID("counter"),
		kgo.ConsumerGroup("counter"), kgo.InstanceID("only"), kgo.ConsumeTopics("events"), kgo.DefaultProduceTopic("counts"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(10*time.Millisecond), kgo.MetadataMinAge(10*time.Millisecond))
	must(c.t, err)
	c.t.Cleanup(c.session.Close)
	_, _, err = c.session.Client().ProducerID(ctx)
	must(c.t, err)
	await.True(c.t, "the end of the predecessor's transaction", func() bool {
		topic, err := c.n.Admin().Topic(ctx, "counts")
		return err == nil && topic.Detail[0].LastStable == topic.Detail[0].LogEnd
	})
	c.counts = map[string]int{}
	for _, value := range committedValues(c.t, c.n, "counts") {
		key, count, _ := strings.Cut(value, "=")
		if c.counts[key]++; count != strconv.Itoa(c.counts[key]) {
			c.t.Fatalf("the count %s follows %d", value, c.counts[key]-1)
		}
	}
}

// feed commits an event for each key, and aborts another.
func (c *counter) feed(keys ...string) {
	c.t.Helper()
	ctx, cancel := c.n.Context()
	defer cancel()
	cl := drive.Client(c.t, c.n, kgo.TransactionalID("source"), kgo.DefaultProduceTopic("events"),
		kgo.MetadataMinAge(10*time.Millisecond))
	defer cl.Close()
	for _, outcome := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		var records []*kgo.Record
		for _, key := range keys {
			records = append(records, kgo.KeyStringRecord(key, secrets.SecretPrefix+key))
		}
		must(c.t, cl.BeginTransaction(), cl.ProduceSync(ctx, records...).FirstErr(), cl.EndTransaction(ctx, outcome))
	}
	for _, key := range keys {
		if !strings.HasPrefix(key, secrets.ErasedPrefix) {
			c.want[key]++
		}
	}
}

// process begins a transaction, and writes the counts for the next few events.
func (c *counter) process(ctx context.Context) {
	c.t.Helper()
	fetches := c.session.PollRecords(ctx, 2)
	must(c.t, fetches.Err(), c.session.Begin())
	for _, r := range fetches.Records() {
		key := string(r.Key)
		if c.counts[key]++; c.counts[key] > c.want[key] {
			c.t.Fatalf("the counts are %v, want %v", c.counts, c.want)
		}
		must(c.t, c.session.ProduceSync(ctx, kgo.StringRecord(fmt.Sprint(key, "=", c.counts[key]))).FirstErr())
	}
}

// catchUp commits transactions until the counts are exact.
func (c *counter) catchUp() {
	c.t.Helper()
	ctx, cancel := c.n.Context()
	defer cancel()
	for !maps.Equal(c.counts, c.want) {
		c.process(ctx)
		committed, err := c.session.End(ctx, kgo.TryCommit)
		if must(c.t, err); !committed {
			c.session.Close()
			c.start()
		}
	}
}

// fail interrupts a transaction with a failure of the node, and restarts the application.
func (c *counter) fail(failure func() *testenv.Node) {
	c.t.Helper()
	ctx, cancel := c.n.Context()
	defer cancel()
	c.process(ctx)
	c.session.Close() // leaves the transaction open
	c.n = failure()
	c.start()
}

// An application counts a topic that is switched while it runs, and whose record policy redacts values
// and drops keys. The power fails, and later the disk and the database are lost.
func TestExactlyOnceCountsSurviveTheLossOfEverything(t *testing.T) {
	n := startLog(t, 1, nil)
	ctx := t.Context()
	_, err := n.Admin().PushPolicy(ctx, secrets.Policy, "", false)
	must(t, err)
	n.CreateTopic("counts", 1, objectFirstSettings())
	n.CreateTopic("events", 1, map[string]string{
		"strandline.compaction.policy": secrets.PolicyName, "strandline.compaction.policy.uncompacted": "true",
		"strandline.compaction.policy.max.percent": "100",
	})
	c := &counter{t: t, n: n, want: map[string]int{}}
	c.feed("a", "b", "a")
	c.start()
	c.catchUp()
	c.feed("b", "c", "c") // classic records that are counted after the switch
	drive.Switch(t, n, "events")
	c.feed("a", "c")
	c.fail(func() *testenv.Node { return c.n.Reopen(1) })
	c.catchUp()

	c.feed("a", "b", "c", "d")
	c.fail(func() *testenv.Node {
		c.feed(secrets.ErasedPrefix+"customer", "d") // the group's offset is before this key when it is dropped
		must(t, c.n.Admin().Roll(ctx, "events", 0), c.n.Admin().Copy(ctx, "events", 0, true))
		_, err := c.n.Admin().Compact(ctx, "events", 0)
		must(t, err)
		c.feed("e") // only in the WAL
		return c.n.Rebuild()
	})
	c.catchUp()
	c.session.Close()
	c.n = c.n.Rebuild()
	c.feed("e")
	c.start()
	c.catchUp()

	want := append(slices.Repeat([]string{secrets.Redacted}, 13), secrets.SecretPrefix+"e", secrets.SecretPrefix+"e")
	if got := committedValues(t, c.n, "events"); !slices.Equal(got, want) {
		t.Errorf("the events are %q, want %q", got, want)
	}
}
