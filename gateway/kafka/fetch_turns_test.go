package kafka

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/fetchplan"
	"github.com/strandline-io/strandline/gateway/internal/quota"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// fetchSizes returns the bytes of each partition of a response. The offsets never advance, so the consumer
// stays behind.
func fetchSizes(c *client, parts []wanted, maxBytes, partitionBytes int) []int {
	req := fetchOf(12, parts...)
	req.MaxBytes = int32(maxBytes)
	for i := range req.Topics[0].Partitions {
		req.Topics[0].Partitions[i].PartitionMaxBytes = int32(partitionBytes)
	}
	sizes := make([]int, len(parts))
	for _, p := range roundTrip[*kmsg.FetchResponse](c, req).Topics[0].Partitions {
		sizes[p.Partition] = len(p.RecordBatches)
	}
	return sizes
}

func TestEveryReadablePartitionProgresses(t *testing.T) {
	for seed := range uint64(100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { checkProgress(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func checkProgress(t *testing.T, rng *rand.Rand) {
	t.Helper()
	oneOf := func(values ...int) int { return values[rng.IntN(len(values))] }
	r := newRig(t, Limits{})
	defer r.stop()
	n := 2 + rng.IntN(9)
	r.node.create(t, "known", int32(n))
	var parts []wanted
	hung, batches := map[int]bool{}, make([]int, n)
	for i := range n {
		log := r.node.log(t, "known", int32(i))
		log.fill(t, 8, oneOf(10, 400, 3000))
		parts, batches[i] = append(parts, wanted{name: "known", index: int32(i)}), len(log.batches[0])
		if rng.IntN(2) == 0 {
			continue
		}
		log.change(func(v *partition.View) { v.LocalLogStart = 8 })
		log.latency = time.Duration(oneOf(0, 1, 5)) * time.Millisecond
		if i > 0 && len(hung) < fetchplan.MaxRemote-1 && rng.IntN(4) == 0 {
			log.bucket, hung[i] = make(chan struct{}), true
		}
	}
	c := r.pipe()
	if rng.IntN(3) == 0 {
		expectCodes(t, c.do(quotaRequest("client-id=test", quota.Fetch, float64(oneOf(1000, 8000)))), codeNone)
	}
	maxBytes, partitionBytes, shuffles := oneOf(1, 1000, 3500, 1<<20), oneOf(1, 1000, 1<<20), rng.IntN(2) == 0
	waited := make([]int, n)
	for responses, fetches := 0, 0; responses < 4*n; fetches++ {
		if fetches > 100*n {
			t.Fatalf("only %d of %d responses had records", responses, fetches)
		}
		if shuffles {
			rng.Shuffle(n, func(i, j int) { parts[i], parts[j] = parts[j], parts[i] })
		}
		sizes := fetchSizes(c, parts, maxBytes, partitionBytes)
		if slices.Max(sizes) == 0 {
			continue
		}
		responses++
		total, count := 0, 0
		for i, size := range sizes {
			total, count = total+size, count+size/batches[i]
			waited[i]++
			if size > 0 || hung[i] {
				waited[i] = 0
			}
		}
		// A response is also spent on discovering that a partition hangs.
		if slices.Max(waited) > n+len(hung) || total > maxBytes && count > 1 {
			t.Fatalf("sizes %v with a limit of %d; responses since each partition's last records: %v", sizes, maxBytes, waited)
		}
		time.Sleep(10 * time.Millisecond)
	}
	c.nc.Close()
	synctest.Wait()
	r.balanced()
}

func TestTiersShareAFetchEvenly(t *testing.T) {
	for _, batch := range []int{100, 5000} {
		for cold := range 2 {
			bubble.Test(t, func(t *testing.T) {
				r := newRig(t, Limits{})
				defer r.stop()
				parts, _ := mixed(t, r, 2, 40, batch, func(i int) bool { return i == cold })
				c, got := r.pipe(), [2]int{}
				for range 10 {
					sizes := fetchSizes(c, parts, 4000, 3500)
					got[0], got[1] = got[0]+sizes[0], got[1]+sizes[1]
				}
				if min(got[0], got[1]) < 2*max(got[0], got[1])/3 {
					t.Errorf("batches of %d, partition %d in the bucket: %v bytes", batch, cold, got)
				}
			})
		}
	}
}

func TestHungBucketDoesNotSlowLocalPartitions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, Limits{})
		defer r.stop()
		parts, size := mixed(t, r, 10, 5, 100, func(i int) bool { return i < 9 })
		for i := range int32(9) {
			r.node.log(t, "known", i).bucket = make(chan struct{})
		}
		c, began := r.pipe(), time.Now()
		for range 100 {
			if got := fetchSizes(c, parts, 1<<20, 1<<20)[9]; got != 5*size {
				t.Fatalf("%d of %d local bytes", got, 5*size)
			}
		}
		if took := time.Since(began); took > fetchplan.MaxRemote*fetchplan.Grace {
			t.Errorf("the fetches took %v", took)
		}
	})
}

func TestRemotePartitionProgressesBesideTrouble(t *testing.T) {
	for name, trouble := range map[string]func(log *fakeLog, last bool){
		"no cache": func(log *fakeLog, _ bool) { log.latency = 150 * time.Millisecond },
		"other objects hang": func(log *fakeLog, last bool) {
			if !last {
				log.bucket = make(chan struct{})
			}
		},
	} {
		bubble.Test(t, func(t *testing.T) {
			r := newRig(t, Limits{})
			defer r.stop()
			parts, _ := mixed(t, r, 8, 2, 100, func(i int) bool { return i > 0 })
			for i := range int32(8) {
				trouble(r.node.log(t, "known", i), i == 7)
			}
			c, began := r.pipe(), time.Now()
			for ; fetchSizes(c, parts, 1, 1)[7] == 0; time.Sleep(100 * time.Millisecond) {
				if time.Since(began) > 2*lateTimeout {
					t.Fatalf("%s: no remote record", name)
				}
			}
		})
	}
}

func TestFailureOfALateReadIsReported(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, Limits{})
		defer r.stop()
		parts, _ := mixed(t, r, 1, 2, 100, func(int) bool { return true })
		log, c := r.node.log(t, "known", 0), r.pipe()
		log.latency, log.err = 700*time.Millisecond, tiers.E(tiers.StorageFailed, "read", "fake", "")
		for _, want := range []int16{codeNone, codeOf(log.err)} {
			if got := part(roundTrip[*kmsg.FetchResponse](c, fetchOf(12, parts...)), 0).ErrorCode; got != want {
				t.Errorf("code %d, want %d", got, want)
			}
		}
	})
}

func TestThrottledConsumersCanHeartbeat(t *testing.T) {
	withQuota(t, quota.Fetch, 10_000, func(r *rig, log *fakeLog) {
		t := r.t.(*testing.T)
		log.fill(t, 2, 10_000)
		began, got := time.Now(), make(chan int)
		for range 12 {
			c := r.pipe()
			go func() {
				bytes, longest := 0, time.Duration(0)
				for time.Since(began) < 3*time.Minute {
					bytes += fetchSizes(c, []wanted{{name: "known"}}, 1<<20, 1<<20)[0]
					sent := time.Now()
					c.do(kmsg.NewPtrApiVersionsRequest())
					longest = max(longest, time.Since(sent))
				}
				if longest > time.Second || bytes < 120_000 {
					t.Errorf("a consumer got %d bytes, and was muted for %v", bytes, longest)
				}
				got <- bytes
			}()
		}
		total := 0
		for range 12 {
			total += <-got
		}
		wantRate(t, total, began)
	})
}

func TestBucketQuotaSparesLocalPartitionsOfTheSameConsumer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, Limits{})
		defer r.stop()
		parts, _ := mixed(t, r, 2, 2, 5000, func(i int) bool { return i == 1 })
		c, began, remote := r.pipe(), time.Now(), 0
		expectCodes(t, c.do(quotaRequest("client-id=test", quota.BucketRead, 10_000)), codeNone)
		for range 300 {
			remote += fetchSizes(c, parts, 1<<20, 1<<20)[1]
			time.Sleep(100 * time.Millisecond)
		}
		wantRate(t, remote, began)
		if took := time.Since(began); took != 30*time.Second {
			t.Errorf("the fetches took %v", took)
		}
	})
}
