package kafka

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/testenv/bubble"
)

// TestSlowReadersDoNotBlockOthers: consumers that request a lot and read slowly leave memory for
// fast ones.
func TestSlowReadersDoNotBlockOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, Limits{InFlightResponseBytes: 8 << 20})
		defer r.stop()
		r.node.create(t, "known", 1)
		r.node.log(t, "known", 0).fill(t, 12, 1<<20)
		all := func() *kmsg.FetchRequest {
			req := fetchOf(12, wanted{name: "known", maxBytes: 12 << 20})
			req.MaxBytes = 12 << 20
			return req
		}
		good := r.pipe()
		defer good.nc.Close()
		good.do(all())
		for range 20 {
			slow := r.pipe()
			defer slow.nc.Close()
			slow.send(all()) // and reads nothing
		}
		synctest.Wait()
		for range 10 {
			before := time.Now()
			p := part(roundTrip[*kmsg.FetchResponse](good, all()), 0)
			if took := time.Since(before); took > 0 || len(p.RecordBatches) == 0 {
				t.Fatalf("%d bytes after %v", len(p.RecordBatches), took)
			}
		}
	})
}

// TestPartialRequestsDoNotBlockOthers: clients that die in the middle of large requests
// leave memory for those that get on with theirs.
func TestPartialRequestsDoNotBlockOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, Limits{MaxRequestBytes: 4 << 20, InFlightRequestBytes: 8 << 20})
		defer r.stop()
		r.node.create(t, "known", 1)
		good := r.pipe()
		defer good.nc.Close()
		produce := func() {
			t.Helper()
			before := time.Now()
			resp := good.do(produceOf(1, "known", 0, makeBatch(t, 1, 3<<20))).(*kmsg.ProduceResponse)
			if took := time.Since(before); took > 0 || resp.Topics[0].Partitions[0].ErrorCode != 0 {
				t.Errorf("code %d after %v", resp.Topics[0].Partitions[0].ErrorCode, took)
			}
		}
		produce()
		for range 20 {
			dead := r.pipe()
			defer dead.nc.Close()
			go func() { _, _ = dead.nc.Write(frameOf(produceOf(1, "known", 0, makeBatch(t, 1, 3<<20)), 1)[:200_000]) }()
		}
		synctest.Wait()
		for range 10 {
			produce()
		}
		time.Sleep(5 * time.Minute) // all of them are given up, one after the other
		synctest.Wait()
		good.nc.Close()
		synctest.Wait()
		r.balanced()
	})
}

// TestDeclaredSizesDoNotBlockOthers: clients that declare the largest possible requests and send them
// byte by byte leave memory for both new and known clients.
func TestDeclaredSizesDoNotBlockOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, Limits{})
		defer r.stop()
		r.node.create(t, "known", 1)
		for _, head := range [][]byte{
			{0x06, 0x40, 0, 0, 0, 0, 0, 9, 0, 0, 0, 1}, // 100 MiB of Produce
			{0x00, 0x80, 0, 0, 0, 3, 0, 1, 0, 0, 0, 1}, // 8 MiB of Metadata
		} {
			for range 10 {
				slow := r.pipe()
				defer slow.nc.Close()
				go func() {
					_, err := slow.nc.Write(append(head, make([]byte, frameStep)...))
					for err == nil {
						time.Sleep(time.Second)
						_, err = slow.nc.Write([]byte{0})
					}
				}()
			}
		}
		time.Sleep(3 * time.Second)
		for _, size := range []int{1 << 20, 10 << 20, 90 << 20} {
			good, before := r.pipe(), time.Now()
			resp := good.do(produceOf(1, "known", 0, makeBatch(t, 1, size))).(*kmsg.ProduceResponse)
			if took := time.Since(before); took > 0 || resp.Topics[0].Partitions[0].ErrorCode != 0 {
				t.Errorf("%d bytes: code %d after %v", size, resp.Topics[0].Partitions[0].ErrorCode, took)
			}
			good.nc.Close()
		}
		time.Sleep(time.Minute) // the slow ones are given up
		synctest.Wait()
		r.balanced()
	})
}

// TestIntake: partial requests do not deadlock, and a request that holds contended memory must make
// progress.
func TestIntake(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const size = 4 << 20
		r := newRig(t, Limits{MaxRequestBytes: size + 1000, InFlightRequestBytes: 2 * size})
		defer r.stop()
		r.node.create(t, "known", 1)
		b := frameOf(produceOf(1, "known", 0, makeBatch(t, 1, size)), 1)
		var side sync.WaitGroup
		for range 20 {
			side.Go(func() {
				c := r.pipe()
				defer c.nc.Close()
				var err error
				for at := 0; at < len(b) && err == nil; at += frameStep {
					_, err = c.nc.Write(b[at:min(len(b), at+frameStep)])
					time.Sleep(time.Millisecond) // the others, too
				}
				if _, _, rerr := c.raw(); err != nil || rerr != nil {
					t.Error(err, rerr)
				}
			})
		}
		side.Wait()
		in := r.srv.requests
		var took, rest charge
		if err := errors.Join(in.grow(t.Context(), &took, int(in.open.all), size, false), in.grow(t.Context(), &rest, frameStep, size, false)); err != nil {
			t.Fatal(err)
		}
		if took.sum != in.open.all || rest.sum != size {
			t.Errorf("took %d of the open budget of %d, and then %d: a request that waits for memory must reserve all that it needs", took.sum, in.open.all, rest.sum)
		}
		rest.free()
		// This client completes each step well within FrameTimeout, so only the deadline for contended
		// memory can end its request.
		const perSecond = frameStep / 4
		lazy := r.pipe()
		defer lazy.nc.Close()
		began, ended := time.Now(), make(chan time.Duration)
		go func() {
			_, err := lazy.nc.Write(b[:2*frameStep])
			for i := 2 * frameStep; err == nil && i+perSecond < len(b); i += perSecond {
				time.Sleep(time.Second)
				_, err = lazy.nc.Write(b[i : i+perSecond])
			}
			ended <- time.Since(began)
		}()
		if after := <-ended; after <= r.srv.lim.FrameTimeout || after > 20*time.Second {
			t.Errorf("it was given up after %v", after)
		}
		took.free()
		synctest.Wait()
		r.balanced()
	})
}
