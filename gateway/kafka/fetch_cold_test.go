package kafka

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/fetchplan"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/partition"
)

// TestSlowBucket: a fetch does not wait for the bucket longer than the
// client wants, the read goes on, and the next fetch has it.
func TestSlowBucket(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, Limits{})
		defer r.stop()
		r.node.create(t, "known", 1)
		log := r.node.log(t, "known", 0)
		log.fill(t, 3, 10)
		bucket := make(chan struct{})
		log.bucket = bucket
		log.change(func(v *partition.View) { v.LocalLogStart = 2 })
		c := r.pipe()
		defer c.nc.Close()
		for i := range 3 {
			before := time.Now()
			p := part(roundTrip[*kmsg.FetchResponse](c, fetchOf(12, wanted{name: "known"})), 0)
			if waited := time.Since(before); waited < 500*time.Millisecond || waited > 600*time.Millisecond {
				t.Errorf("fetch %d took %v", i, waited)
			}
			if p.ErrorCode != 0 || len(p.RecordBatches) != 0 || p.HighWatermark != 3 {
				t.Errorf("fetch %d: %+v", i, p)
			}
		}
		go func() { time.Sleep(100 * time.Millisecond); close(bucket) }()
		before := time.Now()
		p := part(roundTrip[*kmsg.FetchResponse](c, fetchOf(12, wanted{name: "known"})), 0)
		if len(p.RecordBatches) == 0 || time.Since(before) != 100*time.Millisecond {
			t.Errorf("%d bytes after %v", len(p.RecordBatches), time.Since(before))
		}
		req := fetchOf(12, wanted{name: "known"})
		req.MaxWaitMillis = 0 // what is in the cache is served even then
		if p = part(roundTrip[*kmsg.FetchResponse](c, req), 0); len(p.RecordBatches) == 0 {
			t.Error("no records without waiting")
		}
		if log.gets != 3 {
			t.Errorf("%d reads from the bucket, want one that waited and one per response with records", log.gets)
		}
		c.nc.Close()
		synctest.Wait()
		r.balanced()
	})
}

// TestFetchSlowBucketDoesNotBlockOthers: a partition on disk is served immediately.
func TestFetchSlowBucketDoesNotBlockOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, Limits{})
		defer r.stop()
		r.node.create(t, "known", 2)
		for i := range int32(2) {
			r.node.log(t, "known", i).fill(t, 3, 10)
		}
		log := r.node.log(t, "known", 0)
		log.bucket = make(chan struct{})
		log.change(func(v *partition.View) { v.LocalLogStart = 2 })
		c := r.pipe()
		defer c.nc.Close()
		req := fetchOf(12, wanted{name: "known"}, wanted{name: "known", index: 1})
		req.MaxWaitMillis = 20_000
		before := time.Now()
		ps := roundTrip[*kmsg.FetchResponse](c, req).Topics[0].Partitions
		if waited := time.Since(before); waited != fetchplan.Grace {
			t.Errorf("took %v, want %v", waited, fetchplan.Grace)
		}
		if len(ps[0].RecordBatches) != 0 || len(ps[1].RecordBatches) == 0 {
			t.Errorf("%d and %d bytes", len(ps[0].RecordBatches), len(ps[1].RecordBatches))
		}
		close(log.bucket)
		synctest.Wait()
		ps = roundTrip[*kmsg.FetchResponse](c, req).Topics[0].Partitions
		if len(ps[0].RecordBatches) == 0 || len(ps[1].RecordBatches) == 0 {
			t.Errorf("then: %d and %d bytes", len(ps[0].RecordBatches), len(ps[1].RecordBatches))
		}
		c.nc.Close()
		synctest.Wait()
		r.balanced()
	})
}

// TestFetchAbandonedReadGivesItsMemoryBack when the bucket finally responds after the fetch has
// ended.
func TestFetchAbandonedReadGivesItsMemoryBack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, Limits{})
		defer r.stop()
		r.node.create(t, "known", 1)
		log := r.node.log(t, "known", 0)
		log.fill(t, 3, 10_000)
		log.bucket, log.deaf = make(chan struct{}), true
		log.change(func(v *partition.View) { v.LocalLogStart = 2 })
		c := r.pipe()
		before := time.Now()
		p := part(roundTrip[*kmsg.FetchResponse](c, fetchOf(12, wanted{name: "known"})), 0)
		if p.ErrorCode != 0 || len(p.RecordBatches) != 0 || time.Since(before) != 500*time.Millisecond {
			t.Errorf("after %v: %+v", time.Since(before), p)
		}
		c.nc.Close()
		close(log.bucket)
		synctest.Wait()
		r.balanced()
	})
}

// TestPanicBesideAFetch is the error of its partition, and not the end of the node.
func TestPanicBesideAFetch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, Limits{})
		defer r.stop()
		parts, size := mixed(t, r, 2, 3, 100, func(i int) bool { return i == 0 })
		r.node.log(t, "known", 0).panics = true
		c := r.pipe()
		defer c.nc.Close()
		req := fetchOf(12, parts...)
		req.MinBytes = int32(10 * size)
		if got := roundTrip[*kmsg.FetchResponse](c, req); part(got, 0).ErrorCode != codeUnknown || len(got.Topics[0].Partitions[1].RecordBatches) == 0 {
			t.Errorf("%+v", got)
		}
		c.nc.Close()
		synctest.Wait()
		r.balanced()
	})
}
