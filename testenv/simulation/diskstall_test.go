package simulation

// Scenarios in which freeing disk space depends on something that itself waits for space.

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// paceUploads lets the cluster write one segment object per interval.
func (w *world) paceUploads(interval time.Duration) {
	turn := make(chan struct{})
	w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "topics/", Sticky: true, Hold: turn})
	w.tasks.Go(func() {
		for sleep(w.ctx, interval) {
			select {
			case turn <- struct{}{}:
			case <-w.ctx.Done():
			}
		}
	})
}

// defaultLag keeps a waiting follower in sync, because its removal would end the wait.
func defaultLag(c *gateway.Config) { c.Cluster.ReplicaLag = gateway.DefaultConfig().Cluster.ReplicaLag }

// Every node is short of space, and twice the headroom is in flight.
func TestSlowUploadsOnlyDelayAClusterOfSmallDisks(t *testing.T) {
	scenarioWith(t, defaultLag, []*topic{hoarding("t", 9, 0, nil)}, func(w *world) {
		w.shrink(w.machines...)
		w.paceUploads(25 * time.Millisecond)
		w.floodWithoutErrors(3, 20)
	})
}

// A segment is uploaded once the followers have it, and they need its upload to make room for it. One
// batch fills the follower's disk, and the leader has the next one in the same segment.
func TestLeaderUploadsTheCommittedPartForAFullFollower(t *testing.T) {
	scenarioWith(t, defaultLag, []*topic{hoarding("t", 1, 0, nil)}, func(w *world) {
		w.shrink(w.machines[w.leaderOf(w.partitions[0]).id%nodes])
		w.floodWithoutErrors(2, smallDisk/50)
		end := tiers.Offset(0)
		for _, meta := range w.uploadedSegments() {
			if meta.Segment.Base != end {
				w.fail("an upload starts at offset %d, and the previous one ends at %d", meta.Segment.Base, end)
			}
			end = meta.Segment.End
		}
	})
}

// uploadedSegments returns the metadata of all segments in the bucket, in offset order.
func (w *world) uploadedSegments() (metas []*remote.SegmentMeta) {
	for _, key := range w.bucket.Keys("topics/") {
		if raw, ok := w.bucket.Bytes(key); ok && !strings.HasSuffix(key, ".log") {
			meta, err := remote.DecodeMeta(raw)
			if err != nil {
				w.fail("%s: %w", key, err)
				return nil
			}
			metas = append(metas, meta)
		}
	}
	return metas
}

func TestOneFailedUploadOnlyDelaysWrites(t *testing.T) {
	scenarioWith(t, smallFloor, []*topic{hoarding("t", 1, 1, nil)}, func(w *world) {
		w.shrinkAboveSmallFloor(w.leaderOf(w.partitions[0]))
		w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "topics/", Err: remote.ErrDenied})
		w.floodWithoutErrors(2, smallBatch)
		w.wantLogged("segment upload failed")
	})
}

// The marker follows records that do not fit on the disk, so the upload takes the outcome from the WAL.
func TestObjectFirstTransactionLargerThanTheDiskEnds(t *testing.T) {
	const records = 2 * smallDisk / 250
	kind := hoarding("t", 1, 0, settings{"diskless.enable": "true"})
	scenarioWith(t, smallFloor, []*topic{kind}, func(w *world) {
		pr := w.patientProducer()
		p := pr.l.partitions[0]
		for _, m := range w.machines { // or another node would take the partition over
			w.shrinkAboveSmallFloor(m)
		}
		pr.begin(false, p)
		for range records - 1 {
			w.eventually("a transactional write", func() error { return pr.write(p, pr.l.all[0]) })
		}
		w.wantLogged("disk is full")
		w.eventually("the abort", func() error { return pr.end(false) })
		pr.begin(true, p)
		w.eventually("the commit", func() error { return pr.end(true) })
		w.eventually("the upload of all records", func() error {
			_ = w.admin().Roll(w.ctx, "t", 0) // fails while the disk is full
			d, err := w.admin().Topic(w.ctx, "t")
			if err == nil && d.Detail[0].RemoteEnd <= records {
				return fmt.Errorf("the remote segments end at offset %d", d.Detail[0].RemoteEnd)
			}
			return err
		})
		pr.l.wantOnly(1)
		for _, meta := range w.uploadedSegments() {
			if meta.Segment.End <= records && len(local.AbortedLater(meta.Producers)) != 1 {
				w.fail("the segment at offset %d lacks the outcome of the transaction", meta.Segment.Base)
			}
		}
	})
}

// The disk is almost empty, and its credit is less than the writes that are in flight together.
func TestBurstBeyondTheCreditOfAnEmptyDiskIsAdmitted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := singleNode.newWorld(t.Context(), 0)
		w.start()
		w.create(hoarding("t", 1, 1, nil))
		m, slow := w.machines[0], func() { time.Sleep(300 * time.Millisecond) }
		m.currentDisk().SetCapacity(16 << 20)
		w.sleep(2 * time.Second)
		m.onDisk.Store(&slow)
		var producers sync.WaitGroup
		for range 5 {
			producers.Go(func() {
				if _, err := m.admin().ProduceTo(w.ctx, "t", 0, admin.Record{Value: make([]byte, 900<<10)}); err != nil {
					w.fail("a write failed: %w", err)
				}
			})
		}
		producers.Wait()
		m.onDisk.Store(nil)
		if err := w.end(); err != nil {
			t.Errorf("%v\n%s", err, w.log.tail(20, ""))
		}
	})
}

// Each failed upload takes seconds, because it retries its requests.
func TestWritesStopWaitingForAnUnavailableBucket(t *testing.T) {
	scenarioWith(t, smallFloor, []*topic{hoarding("t", 1, 1, nil)}, func(w *world) {
		w.shrinkAboveSmallFloor(w.leaderOf(w.partitions[0]))
		w.bucketRefuses.Add(1)
		began := time.Now()
		w.fill("check the bucket")
		if took := time.Since(began); took > 30*time.Second {
			w.fail("the rest of the disk was used only after %s", took)
		}
		w.bucketRefuses.Add(-1)
		w.flood(2, smallBatch, func(error) {})
	})
}

// After a long outage, each partition's backoff is up to a minute.
func TestAllPartitionsRetryOnceTheBucketIsBack(t *testing.T) {
	kind := hoarding("t", 4*nodes, 1, settings{"strandline.upload.max.age.ms": "3000"})
	scenarioWith(t, smallFloor, []*topic{kind}, func(w *world) {
		m, own := w.leaderOf(w.partitions[0]), 0
		w.bucketRefuses.Add(1)
		for _, p := range w.partitions {
			if w.leaderOf(p) == m {
				own++
				pr := w.newProducer(p, "first")
				w.eventually("a write", func() error { _, err := pr.writeBatch(smallBatch); return err })
				pr.close()
			}
		}
		w.shrinkAboveSmallFloor(m)
		w.sleep(3 * time.Minute)
		w.fill("check the bucket")
		w.bucketRefuses.Add(-1)
		recovered := func() int { return strings.Count(w.log.tail(own, "uploads succeed again"), "succeed again") }
		for recovered() == 0 && w.sleep(100*time.Millisecond) {
		}
		w.sleep(10 * time.Second) // covers the pause of an attempt that is in progress
		if got := recovered(); got != own || own < 2 {
			w.fail("%d of %d partitions upload again", got, own)
		}
	})
}
