package tiering

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/testenv/internal/drive"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
	"github.com/strandline-io/strandline/tiers/wal"
)

// walNode has the topic "log" and flushes its WAL without delay.
func walNode(t *testing.T, settings ...string) *testenv.Node {
	t.Helper()
	n := drive.Start(t, func(c *gateway.Config) { c.Diskless.FlushInterval = time.Millisecond })
	n.CreateTopic("log", 1, drive.Kept(settings...))
	return n
}

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func failsWith(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want an error with %q", err, text)
	}
}

func switchState(t *testing.T, n *testenv.Node) client.SwitchPartition {
	t.Helper()
	st, err := n.Admin().SwitchStatus(t.Context(), "log")
	succeeds(t, err)
	return st.Partitions[0]
}

// awaitPhase waits until the partition serves in one of the phases.
func awaitPhase(t *testing.T, n *testenv.Node, phases ...string) (p client.SwitchPartition) {
	t.Helper()
	await.True(t, fmt.Sprint(phases), func() bool {
		p = switchState(t, n)
		return slices.Contains(phases, p.Phase) && p.LogEnd >= 0
	})
	return p
}

// writeBatch produces the records that write would, in one batch.
func writeBatch(t *testing.T, n *testenv.Node, from int, times ...int64) {
	t.Helper()
	var records []client.Record
	for i, ms := range times {
		records = append(records, client.Record{Value: fmt.Appendf(nil, "%090d", from+i), Timestamp: time.UnixMilli(ms)})
	}
	if written, err := n.Admin().ProduceTo(t.Context(), "log", 0, records...); err != nil || written[0].Offset != int64(from) {
		t.Fatalf("produce at %d: %v, %v", from, written, err)
	}
}

// A seeded sequence of operations and failures must leave exactly the acknowledged records.
func TestObjectFirstLives(t *testing.T) {
	seeds := uint64(4)
	if os.Getenv("STRANDLINE_SOAK") != "" {
		seeds = 100
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random, n := rand.New(rand.NewPCG(seed, 14)), walNode(t, "local.retention.bytes", "2048")
			times, start := drive.Steps(int(seed%4)*7), int64(0)
			drive.WriteAt(t, n, 0, times...)
			drive.Alter(t, n, "diskless.enable", "true")
			n = n.Reopen(seed)
			for range 25 {
				awaitPhase(t, n, "phase-2", "object-first")
				switch op := random.IntN(16); op {
				case 0:
					n = n.Reopen(random.Uint64())
				case 1:
					n = n.Kill()
				case 2, 3:
					n = n.Rebuild()
				case 4:
					drive.RollAndCopy(t, n)
				case 5, 6:
					start += random.Int64N(int64(len(times)) - start + 1)
					mustDeleteBelow(t, n, start, start)
				case 7:
					_, err := n.Admin().Purge(t.Context(), "log", client.Purge{Confirm: true, Partitions: []client.History{{HistoryGen: int32(owner(t, n).Identity().Gen)}}})
					succeeds(t, err)
					times, start = nil, 0
				case 8:
					drive.Agree(t, "midway", n, start, times)
				default:
					more := drive.Steps(1 + random.IntN(8))
					random.Shuffle(len(more), func(i, j int) { more[i], more[j] = more[j], more[i] })
					writeBatch(t, n, len(times), more...)
					times = append(times, more...)
				}
			}
			n = n.Rebuild()
			awaitPhase(t, n, "phase-2", "object-first")
			drive.Agree(t, "at the end", n, start, times)
		})
	}
}

// Reads, lookups and trims work while the records are only in the WAL.
func TestUnconsolidatedRecords(t *testing.T) {
	n, times := walNode(t, "diskless.enable", "true"), drive.Steps(20)
	gate := n.Scheduler.Hold("consolidate.read", "")
	writeBatch(t, n, 0, times[:10]...)
	writeBatch(t, n, 10, times[10:]...)
	mustDeleteBelow(t, n, 13, 13)
	drive.Agree(t, "in the WAL", n, 13, times)
	polled, err := n.Admin().Poll(t.Context(), "log", 0, client.Poll{Strategy: "first"})
	if err != nil || len(polled.Records) != 7 {
		t.Fatal(polled, err)
	}
	segments, err := n.Admin().Segments(t.Context(), "log", 0)
	if last := segments[len(segments)-1]; err != nil || last.Tier != "wal" || last.Base != 13 || last.Next != 20 {
		t.Fatal(segments, err)
	}
	gate.Open()
	drive.RollAndCopy(t, n)
	await.True(t, "pruned", func() bool { return switchState(t, n).WALStart == 20 })
	drive.Agree(t, "in a segment", n.Rebuild(), 13, times)
}

func TestRetentionAndLegalHoldAcrossTheSeal(t *testing.T) {
	for name, expire := range map[string][]string{
		"settings": {"retention.ms", "1000"},
		"policy": {
			"strandline.retention.policy", "builtin:tiered-age", "strandline.retention.policy.config", `{"drop_local_ms":0,"expire_ms":1000}`,
			"strandline.retention.policy.max.percent", "100", "strandline.retention.policy.grace.ms", "0",
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := walNode(t, "strandline.legal.hold", "true")
			times := append(drive.Steps(20), time.Now().Add(30*time.Minute).UnixMilli())
			writeBatch(t, n, 0, times[:10]...)
			drive.Alter(t, n, "diskless.enable", "true")
			awaitPhase(t, n, "phase-2")
			writeBatch(t, n, 10, times[10:20]...)
			drive.RollAndCopy(t, n)
			writeBatch(t, n, 20, times[20])
			drive.Alter(t, n, expire...)
			drive.Retain(t, n)
			if _, err := deleteBelow(t, n, 15); err == nil {
				t.Fatal("trimmed on legal hold")
			}
			drive.Agree(t, "on hold", n, 0, times)
			drive.Alter(t, n, "strandline.legal.hold", "false")
			await.True(t, "expired", func() bool { drive.Retain(t, n); return switchState(t, n).LogStart >= 20 })
			if p := awaitPhase(t, n.Rebuild(), "phase-2"); p.LogStart < 20 || p.LogEnd != 21 {
				t.Fatalf("%+v", p)
			}
		})
	}
}

func TestWALCostSweepAndDeletion(t *testing.T) {
	n := walNode(t, "diskless.enable", "true")
	n.Bucket.SetClock(func() time.Time { return time.Now().Add(-48 * time.Hour) })
	write(t, n, 0, 3)
	n.Bucket.Put(t.Context(), "wal/data/"+strings.Repeat("ab", 16), remote.BytesBody([]byte("never committed")), remote.PutOptions{})
	n.Bucket.SetClock(time.Now)
	if _, err := n.Admin().Sweep(t.Context(), false, true); err != nil || len(n.Bucket.Keys("wal/data/")) != 3 {
		t.Fatal(n.Bucket.Keys("wal/data/"), err)
	}
	if cost, err := n.Admin().Cost(t.Context()); err != nil || cost.WAL.Writes < 6 || cost.WAL.StoredBytes == 0 || cost.Total.StoredBytes != cost.WAL.StoredBytes {
		t.Fatalf("%+v, %v", cost, err)
	}
	n = n.Rebuild()
	expect(t, n, 3)
	succeeds(t, n.Admin().DeleteTopic(t.Context(), "log"))
	await.True(t, "the commit log drops the topic", func() bool {
		r, err := wal.Recover(t.Context(), n.Bucket)
		return err == nil && len(r.Partitions()) == 0
	})
}

func TestWALOutageIsReported(t *testing.T) {
	n := walNode(t, "diskless.enable", "true", "message.timestamp.type", "LogAppendTime")
	n.Bucket.Add(memory.Fault{Key: "wal/data/", Sticky: true, Err: remote.ErrDenied})
	done := make(chan error, 1)
	drive.Client(t, n).Produce(t.Context(), &kgo.Record{Topic: "log", Timestamp: time.UnixMilli(5)},
		func(_ *kgo.Record, err error) { done <- err })
	await.True(t, "a warning", func() bool {
		h, _ := n.Admin().Ready(t.Context())
		return strings.Contains(fmt.Sprint(h.Warnings), "upload WAL object")
	})
	if len(done) > 0 {
		t.Fatal("the producer got a response:", <-done)
	}
	n.Bucket.Clear()
	succeeds(t, <-done)
	if got := drive.ListOffset(t, n, drive.Client(t, n), 1000); got.Offset != 0 {
		t.Fatalf("the record does not have its append time: %+v", got)
	}
}

func TestDisklessSettings(t *testing.T) {
	n := walNode(t, "remote.storage.enable", "false")
	failsWith(t, drive.TryAlter(t, n, "diskless.enable", "true", "remote.log.copy.disable", "true"),
		"remote.log.copy.disable=false")
	n.Config.Topics.Defaults = map[string]string{"diskless.enable": "true"}
	n = n.Restart()
	n.CreateTopic("new", 1, nil)
	n.CreateTopic("table", 1, map[string]string{"cleanup.policy": "compact"})
	_, err := n.Admin().Switch(t.Context(), "log", client.Switch{Action: client.SwitchStart, DryRun: true})
	succeeds(t, err)
	for topic, want := range map[string]string{"log": "classic", "table": "classic", "new": "object-first"} {
		if st, err := n.Admin().SwitchStatus(t.Context(), topic); err != nil || st.Partitions[0].Phase != want {
			t.Errorf("%s: %+v, %v", topic, st, err)
		}
	}
	write(t, n, 0, 3)
	drive.Alter(t, n, "diskless.enable", "true")
	awaitPhase(t, n, "phase-2")
	failsWith(t, drive.TryAlter(t, n, "diskless.enable", "false"), "cannot be switched back")
	succeeds(t, n.Admin().AlterConfigs(t.Context(), "new", map[string]*string{"cleanup.policy": new("compact")}))
	failsWith(t, drive.TryAlter(t, n, "remote.storage.enable", "false", "remote.log.delete.on.disable", "true"),
		"remote.storage.enable=true")
	_, err = n.Admin().Switch(t.Context(), "log", client.Switch{Action: client.SwitchAbort, DryRun: true})
	failsWith(t, err, "action must be")
	expect(t, n.Rebuild(), 3)
}
