package policies

// Record policies and erase requests on a whole node.

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/internal/drive"
	"github.com/strandline-io/strandline/testenv/internal/secrets"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// eventLog compares the topic "events" with everything that was written to it.
type eventLog struct {
	t         *testing.T
	node      *testenv.Node
	compacted bool
	entries   []*event // by offset
}

type event struct {
	key, value             string
	erasing, gone, changed bool
}

func newEventLog(t *testing.T, settings map[string]string) *eventLog {
	t.Helper()
	c := testenv.Config()
	c.Cleaner.CheckInterval, c.CacheDir, c.CacheDiskBytes = 100*time.Millisecond, "/cache", 64<<20
	node, err := testenv.Open(t, c, mem.New(), memory.New())
	l := &eventLog{t: t, node: node, compacted: settings["cleanup.policy"] == "compact"}
	l.must(err)
	_, err = l.node.Admin().PushPolicy(t.Context(), secrets.Policy, "", false)
	l.must(err)
	settings["file.delete.delay.ms"], settings["retention.ms"], settings["min.cleanable.dirty.ratio"] = "0", "-1", "1"
	l.node.CreateTopic("events", 1, settings)
	return l
}

func (l *eventLog) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *eventLog) await(what string, done func() bool) {
	l.t.Helper()
	for began := time.Now(); !done(); time.Sleep(2 * time.Millisecond) {
		if time.Since(began) > 2*time.Minute {
			requests, _ := l.node.Admin().Erases(l.t.Context(), "events")
			l.t.Fatalf("gave up waiting for %s: %+v", what, requests)
		}
	}
}

func (l *eventLog) produce(topic string, pairs ...string) {
	l.t.Helper()
	var records []client.Record
	for i := 0; i < len(pairs); i += 2 {
		records = append(records, client.Record{Key: []byte(pairs[i]), Value: []byte(pairs[i+1])})
		if topic == "events" {
			l.entries = append(l.entries, &event{key: pairs[i], value: pairs[i+1]})
		}
	}
	_, err := l.node.Admin().ProduceTo(l.t.Context(), topic, 0, records...)
	l.must(err)
}

func (l *eventLog) upload() {
	l.must(l.node.Admin().Roll(l.t.Context(), "events", 0))
	l.must(l.node.Admin().Copy(l.t.Context(), "events", 0, true))
}

func (l *eventLog) droppable(offset int) bool {
	for _, later := range l.entries[offset+1:] {
		if l.compacted && later.key == l.entries[offset].key {
			return true
		}
	}
	return strings.HasPrefix(l.entries[offset].key, secrets.ErasedPrefix)
}

// check reads the log. The policy must have been applied below applied.
func (l *eventLog) check(applied int64) {
	l.t.Helper()
	o, err := l.node.Broker().Owner("events", 0)
	l.must(err)
	res, err := o.Poll(l.t.Context(), partition.PollRequest{From: partition.PollFirst, Count: 1 << 20, MaxBytes: 1 << 24})
	if l.must(err); int(res.Next) != len(l.entries) {
		l.t.Fatalf("the reader stops at %d of %d", res.Next, len(l.entries))
	}
	got := map[int]partition.Record{}
	for _, r := range res.Records {
		got[int(r.Offset)] = r
	}
	for offset, e := range l.entries {
		r, present := got[offset]
		secret, due := strings.HasPrefix(e.value, secrets.SecretPrefix), int64(offset) < applied
		switch redacted := secret && string(r.Value) == secrets.Redacted; {
		case !present && (e.erasing || l.droppable(offset)):
			e.gone = true
		case !present || e.gone || due && l.droppable(offset):
			l.t.Fatalf("offset %d, %+v: present is %t", offset, e, present)
		case redacted && string(r.Key) == e.key:
			e.changed = true
		case string(r.Key) != e.key || string(r.Value) != e.value || e.changed || due && secret:
			l.t.Fatalf("offset %d, %+v: read %q=%q", offset, e, r.Key, r.Value)
		}
	}
}

func (l *eventLog) startErase(key string) client.Erase {
	l.t.Helper()
	for _, e := range l.entries {
		e.erasing = e.erasing || e.key == key
	}
	request, err := l.node.Admin().StartErase(l.t.Context(), "events", strings.NewReader(key+"\n"), client.EraseOptions{})
	l.must(err)
	return request
}

func (l *eventLog) awaitErase(reached func(client.Erase) bool) (last client.Erase) {
	l.t.Helper()
	l.await("the erase request", func() bool {
		all, err := l.node.Admin().Erases(l.t.Context(), "events")
		l.must(err)
		last = all[len(all)-1]
		return reached(last)
	})
	return last
}

// wantErased waits for the last request, and searches everywhere for what it has erased.
func (l *eventLog) wantErased(more ...string) client.Erase {
	l.t.Helper()
	last := l.awaitErase(client.Erase.Ended)
	var needles [][]byte
	for _, e := range l.entries {
		if e.erasing {
			e.gone, more = true, append(more, e.value)
		}
	}
	for _, text := range more {
		needles = append(needles, []byte(text))
	}
	found := append(secrets.InFiles(l.node.FS.SyncedCopy(), "/", needles...), secrets.InBucket(l.node.Bucket, needles...)...)
	if found = append(found, l.node.Bucket.Keys("datasets/")...); last.State != client.EraseComplete || len(found) > 0 {
		l.t.Fatalf("after %+v, these remain: %v", last, found)
	}
	l.check(0)
	return last
}

func (l *eventLog) compact() int64 {
	l.t.Helper()
	l.upload()
	pass, err := l.node.Admin().Compact(l.t.Context(), "events", 0)
	if l.must(err); pass.End != int64(len(l.entries)) {
		l.t.Fatalf("the pass stopped early: %+v", pass)
	}
	return pass.End
}

func TestRecordPolicyModel(t *testing.T) {
	seeds, steps := uint64(4), 8
	if os.Getenv("STRANDLINE_SOAK") != "" {
		seeds, steps = 100, 20
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(seed, 0))
			l := newEventLog(t, map[string]string{
				"cleanup.policy": []string{"compact", "delete"}[seed%2], "local.retention.bytes": []string{"-1", "500"}[seed/2%2],
				"strandline.compaction.policy": secrets.PolicyName, "strandline.compaction.policy.uncompacted": "true",
				"strandline.compaction.policy.max.percent": "100", "segment.bytes": "1024",
			})
			key := func() string {
				return fmt.Sprint([]string{secrets.ErasedPrefix, "k", "k", "k"}[rng.IntN(4)], rng.IntN(8))
			}
			write := func() {
				var pairs []string
				for i := range 1 + rng.IntN(30) {
					pairs = append(pairs, key(), fmt.Sprintf("%s<%d>", []string{secrets.SecretPrefix, "plain "}[rng.IntN(2)], len(l.entries)+i))
				}
				l.produce("events", pairs...)
			}
			fail := func(uploaded bool) {
				switch rng.IntN(3) {
				case 0:
					l.node = l.node.Reopen(rng.Uint64())
				case 1:
					if !uploaded {
						l.upload()
					}
					l.node = l.node.Rebuild()
				}
			}
			for step := range steps {
				if write(); step == steps/2 {
					drive.Switch(t, l.node, "events")
				}
				applied := int64(0)
				switch rng.IntN(4) {
				case 0:
					l.upload()
					l.node.Bucket.Add(memory.Fault{Ops: memory.OpStat, Key: "topics/", Skip: rng.IntN(6), Err: remote.ErrDenied})
					_, _ = l.node.Admin().Compact(t.Context(), "events", 0) // fails unless the pass is shorter than that
					l.node.Bucket.Clear()
				case 1:
					applied = l.compact()
				case 2:
					l.startErase(key())
					write()
					fail(step >= steps/2)
					l.wantErased()
				}
				l.check(applied)
				fail(step >= steps/2)
				l.check(applied)
			}
			applied := l.compact()
			l.node = l.node.Rebuild()
			l.check(applied)
		})
	}
}

// produceSharedObject writes to "events" and "other" at once until a WAL object holds records of
// both. It returns how many rounds that took.
func (l *eventLog) produceSharedObject() int {
	other := client.Record{Key: []byte("customer-1"), Value: []byte("not part of the request")}
	for round := 1; round < 500; round++ {
		done := make(chan error, 1)
		go func() {
			_, err := l.node.Admin().ProduceTo(l.t.Context(), "other", 0, other)
			done <- err
		}()
		l.produce("events", "customer-1", "address of 1", "customer-2", "address of 2")
		l.must(<-done)
		for _, key := range l.node.Bucket.Keys("wal/data/") {
			data, _ := l.node.Bucket.Bytes(key)
			if bytes.Contains(data, []byte("address of 1")) && bytes.Contains(data, other.Value) {
				return round
			}
		}
	}
	l.t.Fatal("the topics never shared an object")
	return 0
}

func TestEraseReleasesSharedWALObjects(t *testing.T) {
	l := newEventLog(t, map[string]string{"diskless.enable": "true"})
	a, ctx := l.node.Admin(), t.Context()
	l.node.CreateTopic("other", 1, map[string]string{"diskless.enable": "true"})
	l.node.CreateTopic("unrelated", 1, map[string]string{"diskless.enable": "true"})
	l.produce("unrelated", "k", "v")
	rounds := l.produceSharedObject()
	// A crash after an upload leaves an object that no commit names.
	for _, key := range l.node.Bucket.Keys("wal/data/") {
		if data, _ := l.node.Bucket.Bytes(key); strings.Contains(string(data), "address of 1") {
			_, err := l.node.Bucket.Put(ctx, "wal/data/"+strings.Repeat("ab", 16), remote.BytesBody(data), remote.PutOptions{})
			l.must(err)
		}
	}
	for _, topic := range []string{"other", "unrelated"} {
		l.must(a.AlterConfigs(ctx, topic, map[string]*string{"remote.log.copy.disable": new("true")}))
	}
	l.startErase("customer-1")
	blocked := l.awaitErase(func(e client.Erase) bool { return len(e.Blocked) > 0 || e.Ended() })
	if len(blocked.Blocked) != 1 || !strings.Contains(blocked.Blocked[0], "topic other shares") {
		t.Fatalf("%+v", blocked)
	}
	l.must(a.AlterConfigs(ctx, "other", map[string]*string{"remote.log.copy.disable": nil}))
	if done := l.wantErased(); int(done.Records) != rounds {
		t.Errorf("%+v", done)
	}
	l.node = l.node.Rebuild()
	l.check(0)
	for topic, want := range map[string]int{"other": rounds, "unrelated": 1} {
		got, err := l.node.Admin().Poll(ctx, topic, 0, client.Poll{Strategy: "first", Count: 1000})
		if err != nil || len(got.Records) != want {
			t.Errorf("%s: %+v, %v", topic, got, err)
		}
	}
}

func TestEraseReleasesTheSharedWALObjectsOfADeletedTopic(t *testing.T) {
	l := newEventLog(t, map[string]string{"diskless.enable": "true", "strandline.undo.ms": "3600000"})
	l.node.CreateTopic("other", 1, map[string]string{"diskless.enable": "true"})
	l.produceSharedObject()
	l.must(l.node.Admin().DeleteTopic(t.Context(), "events"))
	l.startErase("customer-1")
	if done := l.awaitErase(client.Erase.Ended); done.State != client.EraseComplete || done.Trash.Records == 0 {
		t.Fatalf("%+v", done)
	}
	for _, key := range l.node.Bucket.Keys("") {
		if data, _ := l.node.Bucket.Bytes(key); strings.Contains(string(data), "address of 1") {
			t.Errorf("%s holds the customer", key)
		}
	}
}

func TestErasedKeysAppearNowhere(t *testing.T) {
	l := newEventLog(t, map[string]string{})
	l.produce("events", "customer-1", "a", "customer-2", "b")
	l.entries[0].value = "customer-1" // too short to search for
	l.startErase("customer-1")
	l.wantErased("customer-1")
}

func TestK16PassStopsAtTheWAL(t *testing.T) {
	l := newEventLog(t, map[string]string{"cleanup.policy": "compact"})
	l.produce("events", "a", "1", "a", "2", "b", "1")
	drive.Switch(t, l.node, "events")
	l.produce("events", "a", "3", "a", "4", "b", "2")
	l.compact()
	segments, err := l.node.Admin().Segments(t.Context(), "events", 0)
	l.must(err)
	for _, s := range segments {
		if s.Base < 3 && s.Next > 3 {
			t.Errorf("a segment spans the seal: %+v", s)
		}
	}
	l.produce("events", "a", "5", "a", "6")
	defer l.node.Scheduler.Hold("prune.computed", "events").Open()
	l.upload()
	l.must(l.node.Admin().AlterConfigs(t.Context(), "events", map[string]*string{
		"min.cleanable.dirty.ratio": new("0"), "strandline.compaction.survivor": new("timestamp"), // the whole log is dirty again
	}))
	var status client.PartitionCompaction
	l.await("a pass", func() bool {
		status, err = l.node.Admin().Compaction(t.Context(), "events", 0)
		return err != nil || status.LastPass != nil
	})
	if l.must(err); status.LastPass.End != 6 {
		t.Errorf("the WAL starts at offset 6: %+v", status.LastPass)
	}
}

// Without metadata or a row, nothing shows whether a segment is older or newer than a replacement.
func TestK14RebuildDoesNotRestoreReplacedValues(t *testing.T) {
	l := newEventLog(t, map[string]string{
		"strandline.compaction.policy": secrets.PolicyName, "strandline.compaction.policy.uncompacted": "true",
	})
	l.produce("events", "a", "secret 1", "b", "plain")
	l.upload()
	source := l.node.Bucket.Keys(remote.TopicsPrefix)[0]
	data, _ := l.node.Bucket.Bytes(source)
	l.check(l.compact())
	l.await("the deletion of the source", func() bool { return len(l.node.Bucket.Keys(remote.TopicsPrefix)) == 2 })
	// An abandoned second upload of the source remains, and the rewrite is lost.
	l.must(l.node.Bucket.Delete(t.Context(), l.node.Bucket.Keys(remote.TopicsPrefix)...))
	stray := source[:len(source)-len("00.log")] + "ff.log"
	if stray == source {
		stray = source[:len(source)-len("00.log")] + "00.log"
	}
	_, err := l.node.Bucket.Put(t.Context(), stray, remote.BytesBody(data), remote.PutOptions{})
	l.must(err)
	l.node = l.node.Rebuild()
	if got, _ := l.node.Admin().Poll(t.Context(), "events", 0, client.Poll{Strategy: "first"}); len(got.Records) > 0 {
		t.Errorf("the rebuild restored %+v", got.Records)
	}
}

// The upload must not take the offsets that compaction has removed for records that the disk has lost.
func TestK16LostRewriteOfObjectFirstRecordsIsUploadedAgain(t *testing.T) {
	l := newEventLog(t, map[string]string{"cleanup.policy": "compact"})
	drive.Switch(t, l.node, "events")
	for _, value := range []string{"1", "2", "3"} {
		l.produce("events", "a", value)
	}
	l.compact()
	l.await("the deletion of the source", func() bool { return len(l.node.Bucket.Keys(remote.TopicsPrefix)) == 2 })
	l.must(l.node.Bucket.Delete(t.Context(), l.node.Bucket.Keys(remote.TopicsPrefix)...))
	l.must(l.node.Admin().AlterConfigs(t.Context(), "events", map[string]*string{"local.retention.bytes": new("0")}))
	o, err := l.node.Broker().Owner("events", 0)
	l.must(err)
	l.await("the eviction to find the loss", func() bool { return o.Retain(t.Context()) != nil || o.View().Gone != nil })
	l.upload()
	l.node = l.node.Rebuild()
	l.check(3)
}
