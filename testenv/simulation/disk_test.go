package simulation

// Scenarios with disks that are much smaller than the logs.

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

const (
	smallDisk  = 16 << 10 // the space that shrink leaves for segments
	smallBatch = 5        // records, which take about 250 bytes
)

// shrink leaves smallDisk bytes above the free space at which a disk is writable, which is 1/16 of it.
func (w *world) shrink(machines ...*machine) {
	for _, m := range machines {
		disk := m.currentDisk()
		free, total, err := disk.Free("/")
		if err != nil {
			w.fail("%s: %w", m.name, err)
		}
		disk.SetCapacity((total - free + smallDisk) * 16 / 15)
	}
	w.sleep(2 * time.Second) // the nodes measure their disks every second
}

// hoarding returns a topic whose own settings never roll or evict a segment.
func hoarding(name string, partitions int32, replicas int16, more settings) *topic {
	s := settings{"segment.bytes": "1073741824", "local.retention.ms": "-1", "strandline.upload.max.age.ms": "900000"}
	maps.Copy(s, more)
	return &topic{name: name, partitions: partitions, replicas: replicas, settings: s}
}

// writeBatch sends the producer's next batch, or repeats the last one if that has failed.
func (pr *producer) writeBatch(records int) (bytes int, err error) {
	if pr.id < 0 {
		pr.w.eventually("a producer ID", pr.initialize)
	}
	if pr.pending == nil {
		pr.before = pr.p.view()
		for range records {
			pr.pending = append(pr.pending, pr.newRecord())
		}
	}
	if err := pr.produce(); err != nil {
		return 0, err
	}
	for _, r := range pr.pending {
		bytes += len(r.key) + len(r.value)
	}
	pr.sequence, pr.pending = pr.sequence+int32(len(pr.pending)), nil
	return bytes, nil
}

// flood writes the given multiple of smallDisk, spread over all partitions, as fast as it is
// acknowledged, in batches of some records. It passes failed writes to failed, and repeats them.
func (w *world) flood(disks, records int, failed func(error)) {
	var producers sync.WaitGroup
	for _, p := range w.partitions {
		producers.Go(func() {
			pr := w.newProducer(p, fmt.Sprint("flood-", p.view().end))
			defer pr.close()
			pr.timeoutMillis = 4500 // within requestTimeout; Kafka's clients allow 10 to 30 s
			for left := disks * smallDisk / len(w.partitions); left > 0 && w.ctx.Err() == nil; {
				w.eventually("a write to "+p.String(), func() error {
					n, err := pr.writeBatch(records)
					left -= n
					if err != nil {
						failed(err)
					}
					return err
				})
			}
		})
	}
	producers.Wait()
}

// floodWithoutErrors also requires that no disk becomes full and no replica falls out of sync.
func (w *world) floodWithoutErrors(disks, records int) {
	w.flood(disks, records, func(err error) {
		if !errors.Is(err, kerr.NotLeaderForPartition) { // a new topic may still be opening
			w.fail("a write failed: %w", err)
		}
	})
	for _, event := range []string{"disk is full", "ISR changed"} {
		if line := w.log.tail(1, event); line != "" {
			w.fail("unexpected event: %s", line)
		}
	}
}

func (w *world) wantLogged(text string) {
	if w.log.tail(1, text) == "" {
		w.fail("no node has logged %q", text)
	}
}

func TestLogsPassThroughSmallDisks(t *testing.T) {
	for name, kind := range map[string]*topic{
		"object-first": hoarding("t", 3, 0, settings{"diskless.enable": "true"}),
		"policy": hoarding("t", 1, 1, settings{
			"strandline.retention.policy": "builtin:local-first", "strandline.legal.hold": "true",
		}),
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, []*topic{kind}, func(w *world) {
				w.shrink(w.machines...)
				w.floodWithoutErrors(2, smallBatch)
			})
		})
	}
}

// The leader has no reason of its own to roll or upload.
func TestFollowerWithTheOnlySmallDisk(t *testing.T) {
	scenario(t, []*topic{hoarding("t", 1, 0, nil)}, func(w *world) {
		w.shrink(w.machines[w.leaderOf(w.partitions[0]).id%nodes])
		w.floodWithoutErrors(3, smallBatch)
	})
}

func TestSlowUploadsDelayProducers(t *testing.T) {
	scenario(t, []*topic{hoarding("t", 1, 1, nil)}, func(w *world) {
		m := w.leaderOf(w.partitions[0])
		w.shrink(m)
		began := time.Now()
		reconnect := w.net.Cut(m.name, bucketHost) // requests hang, but do not fail
		time.AfterFunc(1500*time.Millisecond, reconnect)
		w.floodWithoutErrors(2, smallBatch)
		if took := time.Since(began); took < 1500*time.Millisecond {
			w.fail("twice the disk's size was written in %s, before any upload", took)
		}
		health, err := m.admin().Ready(w.ctx)
		if got := fmt.Sprint(health.Warnings); !strings.Contains(got, "writes are delayed until uploads have freed") {
			w.fail("/readyz warns %s: %v", got, err)
		}
		m.awaitCondition("warning writes-delayed")
		w.expectQuiet()
		m.awaitNoCondition()
	})
}

// fill writes to the first partition until its leader rejects a write because the disk is full, and
// checks the explanation.
func (w *world) fill(explanation string) {
	p := w.partitions[0]
	pr := w.newProducer(p, "filler")
	defer pr.close()
	w.eventually("a full disk", func() error {
		for w.ctx.Err() == nil && p.view().end < 100_000 {
			if _, err := pr.writeBatch(smallBatch); err != nil && w.log.tail(1, "disk is full") != "" {
				break
			}
		}
		_, err := w.leaderOf(p).admin().ProduceTo(w.ctx, p.topic.name, 0, admin.Record{Key: make([]byte, 1)})
		if err == nil {
			w.fail("the disk accepts a write after it has rejected one")
		} else if !strings.Contains(err.Error(), "the disk is full") || !strings.Contains(err.Error(), explanation) {
			return fmt.Errorf("the error lacks %q: %w", explanation, err)
		}
		return nil
	})
}

// A full disk keeps every record that is not known to be in the bucket, and recovers by itself.
func TestFullDiskReportsWhatHoldsItsSpace(t *testing.T) {
	set := func(name, value string) func(*world) {
		return func(w *world) {
			w.eventually("the change of "+name, func() error {
				return w.admin().AlterConfigs(w.ctx, "t", map[string]*string{name: &value})
			})
		}
	}
	for explanation, c := range map[string]struct {
		settings    settings
		cause, cure func(*world)
	}{
		"without remote storage": {
			settings: settings{"remote.storage.enable": "false"}, cure: set("remote.storage.enable", "true"),
		},
		"uploads are paused": {
			cause: set("remote.log.copy.disable", "true"), cure: set("remote.log.copy.disable", "false"),
		},
		"uploads fail": {
			cause: func(w *world) { w.bucketRefuses.Add(1) }, cure: func(w *world) { w.bucketRefuses.Add(-1) },
		},
	} {
		t.Run(explanation, func(t *testing.T) {
			scenarioWith(t, smallFloor, []*topic{hoarding("t", 1, 1, c.settings)}, func(w *world) {
				w.shrinkAboveSmallFloor(w.leaderOf(w.partitions[0]))
				if c.cause != nil {
					c.cause(w)
				}
				w.fill(explanation)
				c.cure(w)
				w.flood(2, smallBatch, func(error) {})
			})
		})
	}
}

// smallFloor lets a disk fill quickly.
func smallFloor(c *gateway.Config) { c.DiskMinFree = smallDisk }

func (w *world) shrinkAboveSmallFloor(m *machine) {
	free, total, _ := m.currentDisk().Free("/")
	m.currentDisk().SetCapacity(total - free + 2*smallDisk)
	w.sleep(2 * time.Second)
}

// uploadFirstSegment writes a quarter of a small disk and uploads it.
func (w *world) uploadFirstSegment() {
	pr := w.newProducer(w.partitions[0], "first")
	defer pr.close()
	for range 12 {
		w.eventually("a write", func() error { _, err := pr.writeBatch(smallBatch); return err })
	}
	w.eventually("the upload", func() error {
		return errors.Join(w.admin().Roll(w.ctx, "t", 0), w.admin().Copy(w.ctx, "t", 0, true))
	})
}

func TestUploadedSegmentsStayIfEvictionIsOffOrUploadsArePaused(t *testing.T) {
	for _, explanation := range []string{"disk.evict is false", "uploads are paused"} {
		t.Run(explanation, func(t *testing.T) {
			paused := explanation == "uploads are paused"
			tune := func(c *gateway.Config) { smallFloor(c); c.DiskEvict = paused }
			scenarioWith(t, tune, []*topic{hoarding("t", 1, 1, nil)}, func(w *world) {
				w.uploadFirstSegment()
				w.eventually("the setting", func() error {
					return w.admin().AlterConfigs(w.ctx, "t", map[string]*string{"remote.log.copy.disable": new(fmt.Sprint(paused))})
				})
				w.shrinkAboveSmallFloor(w.leaderOf(w.partitions[0]))
				w.fill(explanation)
				d, err := w.admin().Topic(w.ctx, "t")
				if err != nil || d.Detail[0].LocalSegments != 2 || d.Detail[0].RemoteSegments != 1 {
					w.fail("segments were rolled, uploaded or evicted: %+v, %v", d.Detail, err)
				}
			})
		})
	}
}

func TestLowSpaceDoesNotEvictASegmentWhoseObjectIsMissing(t *testing.T) {
	scenario(t, []*topic{hoarding("t", 1, 0, nil)}, func(w *world) {
		w.uploadFirstSegment()
		for o, err := range w.bucket.List(w.ctx, remote.ListOptions{Prefix: "topics/"}) {
			if err == nil && strings.HasSuffix(o.Key, ".log") {
				err = w.bucket.Delete(w.ctx, o.Key)
			}
			if err != nil {
				w.fail("delete the objects: %w", err)
			}
		}
		w.shrink(w.machines...)
		w.flood(3, smallBatch, func(error) {})
		w.wantLogged("deleted or modified externally")
	})
}

// A single node that has taken its bucket over evicts nothing of a partition until it has verified
// that partition's objects. A partition that cannot be verified holds up no other.
func TestEvictionWaitsForTheVerificationOfATakeOver(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		w := newWorld(t.Context(), 0)
		defer w.clients.Close()
		m, c := w.machines[0], gateway.DefaultConfig()
		c.DataDir, c.Kafka.Listen, c.Admin.Listen = "/data", m.kafkaAddress(), m.adminAddress()
		smallFloor(&c)
		start := func(takeOver bool) *gateway.Node {
			node, err := gateway.Start(w.ctx, c, gateway.Deps{
				FS: m.disk, Bucket: w.bucket, Bind: w.net.Host(m.name).Listen, TakeOver: takeOver,
			})
			must(err)
			return node
		}
		produce := func(size int) error {
			_, err := m.admin().ProduceTo(w.ctx, "t", 0, admin.Record{Value: make([]byte, size)})
			return err
		}
		node := start(false)
		_, err := m.admin().CreateTopic(w.ctx, admin.NewTopic{Name: "t"})
		must(err)
		must(produce(8 * smallDisk))
		_, err = m.admin().CreateTopic(w.ctx, admin.NewTopic{Name: "stuck"})
		must(err)
		_, err = m.admin().ProduceTo(w.ctx, "stuck", 0, admin.Record{})
		must(err)
		must(node.Stop(w.ctx)) // uploads the segments

		// Only the requests of the start are held, so that an eviction would succeed.
		verify := make(chan struct{})
		w.bucket.Add(memory.Fault{Ops: memory.OpStat, Key: "topics/", Sticky: true, Hold: verify})
		node = start(true)
		defer node.Stop(w.ctx)
		w.sleep(time.Second)
		w.bucket.Clear()
		for o, err := range w.bucket.List(w.ctx, remote.ListOptions{Prefix: "topics/"}) {
			must(err)
			if strings.HasSuffix(o.Key, ".log") && o.Size < smallDisk {
				w.bucket.Add(memory.Fault{Key: o.Key, Sticky: true})
			}
		}
		free, total, err := m.disk.Free("/")
		must(err)
		m.disk.SetCapacity(total - free + smallDisk*3/4)
		w.sleep(3 * time.Second)
		err = produce(1)
		close(verify)
		if err == nil || !strings.Contains(err.Error(), "--take-over") {
			t.Errorf("a write during the verification: %v", err)
		}
		w.sleep(3 * time.Second)
		must(produce(1))
	})
}

func TestFaultsWithSmallDisks(t *testing.T) {
	switched := hoarding("switched", 1, 0, nil)
	switched.switched = true
	topics := []*topic{
		hoarding("classic", 2, 0, nil), hoarding("compacted", 1, 0, compaction("true")),
		hoarding("object-first", 1, 0, settings{"diskless.enable": "true"}), switched,
	}
	scenario(t, topics, func(w *world) {
		w.shrink(w.machines...)
		startSwitch := func(w *world, _ *machine) func() {
			w.eventually("the switch", func() error { return w.startSwitch(switched) })
			return func() {}
		}
		for _, inject := range []injector{crash((*mem.FS).KillCopy), cut(bucket), startSwitch, pause} {
			var fault sync.WaitGroup
			fault.Go(func() {
				w.sleep(w.dice.between(0, 300*time.Millisecond))
				defer inject(w, pick(w.dice, w.machines))()
				w.sleep(replicaLag + time.Second)
			})
			w.flood(1, smallBatch, func(error) {})
			fault.Wait()
			w.eventually("the recovery", w.checkHealth)
		}
	})
}
