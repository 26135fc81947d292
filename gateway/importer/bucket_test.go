package importer

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// origin is a node whose bucket is imported.
type origin struct {
	*testenv.Node
	t *testing.T
}

func (o origin) must(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

func newOrigin(t *testing.T) origin {
	t.Helper()
	return origin{testenv.Start(t), t}
}

func (o origin) upload() {
	o.t.Helper()
	o.must(cmp.Or(o.Admin().Roll(o.t.Context(), "t", 0), o.Admin().Copy(o.t.Context(), "t", 0, true)))
}

// transact writes a record in a transaction, and returns the function that ends it.
func (o origin) transact(value string) func(kgo.TransactionEndTry) {
	o.t.Helper()
	c, err := kgo.NewClient(kgo.SeedBrokers(o.KafkaAddr()), kgo.TransactionalID(value),
		kgo.TransactionTimeout(10*time.Minute))
	o.must(err)
	o.t.Cleanup(c.Close)
	o.must(c.BeginTransaction())
	o.must(c.ProduceSync(o.t.Context(), &kgo.Record{Topic: "t", Key: []byte(value), Value: []byte(value)}).FirstErr())
	return func(how kgo.TransactionEndTry) { o.must(c.EndTransaction(o.t.Context(), how)) }
}

// write appends one batch. The timestamp of each record is its value in seconds.
func (o origin) write(seconds ...int64) {
	o.t.Helper()
	var records []client.Record
	for _, s := range seconds {
		text := fmt.Append(nil, s)
		records = append(records, client.Record{Key: text, Value: text, Timestamp: time.Unix(s, 0)})
	}
	_, err := o.Admin().ProduceTo(o.t.Context(), "t", 0, records...)
	o.must(err)
}

func (o origin) plan(source *Bucket) (*Import, error) {
	return New(o.t.Context(), Options{Admin: o.Admin(), Source: source, Topics: []string{"t"}, Warn: o.t.Logf})
}

func (o origin) restore(source *Bucket) {
	o.t.Helper()
	im, err := o.plan(source)
	o.must(err)
	o.must(im.Finish(o.t.Context()))
}

func (o origin) want(topic, records string) {
	o.t.Helper()
	var got []string
	next := int64(0)
	await.True(o.t, "the records", func() bool {
		detail, err := o.Admin().Topic(o.t.Context(), topic)
		if err != nil || detail.Detail[0].Reason != "" {
			return false
		}
		next = max(next, detail.Detail[0].LogStart)
		page, err := o.Admin().Poll(o.t.Context(), topic, 0, client.Poll{Strategy: "offset", Offset: &next, Count: 100})
		for _, r := range page.Records {
			got = append(got, fmt.Sprintf("%d:%s", r.Offset, r.Value))
		}
		next = max(next, page.Next)
		return err == nil && next == detail.Detail[0].LogEnd
	})
	if strings.Join(got, " ") != records {
		o.t.Errorf("%s has %q, want %q", topic, got, records)
	}
}

func TestBucketImportHasOnlyCommittedRecordsOfBothTiers(t *testing.T) {
	t.Parallel()
	from, to := newOrigin(t), newOrigin(t)
	from.CreateTopic("t", 1, map[string]string{"diskless.enable": "true"})
	from.transact("a")(kgo.TryCommit)
	from.transact("b")(kgo.TryAbort)
	await.True(t, "a pruned WAL", func() bool {
		from.upload()
		state, err := backup.Read(t.Context(), from.Bucket, nil, nil)
		return err == nil && state.Report.Partitions[0].Seal.WALStart == 4
	})
	from.transact("c")(kgo.TryAbort)
	from.transact("d")(kgo.TryCommit)
	from.transact("open")
	source := from.Bucket.Clone()
	to.restore(&Bucket{Bucket: source, As: "copy"})
	to.want("copy", "0:a 6:d")
	if got, _ := to.Admin().Topic(t.Context(), "copy"); got.Configs["diskless.enable"] != "true" {
		t.Errorf("the copy is not object-first: %v", got.Configs)
	}
	if writes := source.Calls(memory.OpPut|memory.OpDelete, ""); len(writes) > 0 {
		t.Errorf("the source was written: %+v", writes)
	}
}

func TestBucketImportKeepsTheLogStartSettingsAndDataSetsUpToATime(t *testing.T) {
	t.Parallel()
	from, to := newOrigin(t), newOrigin(t)
	for o, keys := range map[origin]string{from: "nobody", to: "somebody"} {
		_, err := o.Admin().PushDataSet(t.Context(), "gone", strings.NewReader(keys), "")
		o.must(err)
	}
	const dataSet = "strandline.compaction.policy.dataset"
	want := map[string]string{
		"cleanup.policy": "compact,delete", "retention.ms": "-1", "strandline.compaction.survivor": "timestamp",
		"strandline.compaction.rules": "- drop: listed(key)", dataSet: "gone", "local.retention.ms": "3600000",
	}
	from.CreateTopic("t", 1, want)
	from.write(10, 20)
	from.write(30, 40, 50)
	from.upload()
	_, err := from.Admin().Trim(t.Context(), "t", 0, client.Trim{To: new(client.Position(1)), Confirm: true})
	from.must(err)
	from.must(from.Admin().AlterConfigs(t.Context(), "t", map[string]*string{"strandline.legal.hold": new("true")}))
	original, _ := from.Admin().Topic(t.Context(), "t")
	original.Configs[dataSet] = "gone-restored@1"
	for _, name := range []string{"t", "again"} {
		to.restore(&Bucket{Bucket: from.Bucket, As: name, Until: time.Unix(40, 0)})
		to.want(name, "1:20 2:30")
		got, _ := to.Admin().Topic(t.Context(), name)
		for name, value := range original.Configs {
			if got.Configs[name] != value {
				t.Errorf("%s is %q, want %q", name, got.Configs[name], value)
			}
		}
	}
}

func TestBucketImportFollowsSegmentsThatAreRewritten(t *testing.T) {
	t.Parallel()
	from, to := newOrigin(t), newOrigin(t)
	from.CreateTopic("t", 1, map[string]string{"cleanup.policy": "compact", "file.delete.delay.ms": "0"})
	from.write(1, 2)
	from.upload()
	old := from.Bucket.Keys("topics/")[0]
	im, err := to.plan(&Bucket{Bucket: from.Bucket})
	to.must(err)
	from.write(1)
	from.upload()
	await.True(t, "the rewrite", func() bool {
		from.Admin().Compact(t.Context(), "t", 0)
		return len(from.Bucket.Keys(old)) == 0
	})
	to.must(im.Finish(t.Context()))
	to.want("t", "1:2 2:1")
}

func TestBucketImportRefusesToBringBackErasedRecords(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	o.CreateTopic("t", 1, map[string]string{"retention.ms": "-1", "file.delete.delay.ms": "0"})
	o.write(1, 2)
	o.upload()
	before := o.Bucket.Clone()
	planned, err := o.plan(&Bucket{Bucket: before, As: "planned"})
	o.must(err)
	held := make(chan struct{})
	o.Bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "topics/", Hold: held})
	_, err = o.Admin().StartErase(t.Context(), "t", strings.NewReader("1"), client.EraseOptions{})
	o.must(err)
	during := o.Bucket.Clone()
	close(held)
	await.True(t, "the erasure", func() bool {
		all, err := o.Admin().Erasures(t.Context())
		return err == nil && all[0].State == client.EraseComplete
	})
	o.restore(&Bucket{Bucket: o.Bucket, As: "after"})
	o.want("after", "1:2")
	o.must(o.Admin().DeleteTopic(t.Context(), "t"))
	_, older := o.plan(&Bucket{Bucket: before, As: "copy"})
	_, unfinished := o.plan(&Bucket{Bucket: during, AcceptErased: true})
	for text, err := range map[string]error{
		"--accept-erased": older, "had not ended": unfinished, "lacks erase request": planned.Finish(t.Context()),
	} {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("got %v, want %q", err, text)
		}
	}
	o.restore(&Bucket{Bucket: before, AcceptErased: true})
	o.want("t", "0:1 1:2")
}
