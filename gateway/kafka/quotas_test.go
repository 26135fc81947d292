package kafka

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/quota"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

func (r *rig) openQuotas() {
	r.t.Helper()
	var err error
	r.srv.quotas, err = quota.Open(r.t.Context(), quota.Options{
		Documents: control.DocumentWriter{Store: r.node.store.(control.DocumentStore), Session: r.node.session},
		Format:    format.NewGate(r.node.store.(format.Mark)),
	})
	if err != nil {
		r.t.Fatal(err)
	}
}

// quotaRequest sets a quota of an entity such as "user=ana client-id", or removes it if the limit is negative.
func quotaRequest(entity string, kind quota.Kind, limit float64) *kmsg.AlterClientQuotasRequest {
	entry := kmsg.AlterClientQuotasRequestEntry{
		Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: string(kind), Value: limit, Remove: limit < 0}},
	}
	for part := range strings.FieldsSeq(entity) {
		kind, name, _ := strings.Cut(part, "=")
		entry.Entity = append(entry.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: kind, Name: orNil(name)})
	}
	return &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{entry}}
}

// withQuota runs a test with the topic "known" and one quota for the tests' client ID.
func withQuota(t *testing.T, kind quota.Kind, limit float64, test func(r *rig, log *fakeLog)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, Limits{})
		defer r.stop()
		r.node.create(t, "known", 1)
		expectCodes(t, r.pipe().do(quotaRequest("client-id=test", kind, limit)), codeNone)
		test(r, r.node.log(t, "known", 0))
	})
}

func wantRate(t *testing.T, bytes int, since time.Time) {
	t.Helper()
	const rate = 10_000.0 // the quota in all these tests
	if got := float64(bytes) / time.Since(since).Seconds(); got < 0.9*rate || got > 1.1*rate {
		t.Errorf("%.0f bytes per second with a quota of %.0f", got, rate)
	}
}

// The producer ignores the throttle time, so the node has to enforce it.
func TestProduceQuota(t *testing.T) {
	for _, acks := range []int16{0, 1} {
		withQuota(t, quota.Produce, 10_000, func(r *rig, _ *fakeLog) {
			t := r.t.(*testing.T)
			c, began, sent, throttle := r.pipe(), time.Now(), 0, int32(0)
			for ; time.Since(began) < 30*time.Second && sent < 1e6; sent += 1000 {
				req := produceOf(acks, "known", 0, makeBatch(t, 1, 880))
				corr := c.send(req)
				if acks != 0 {
					throttle = c.receive(req, corr).(*kmsg.ProduceResponse).ThrottleMillis
				}
			}
			wantRate(t, sent, began)
			if acks != 0 && (throttle < 90 || throttle > 110) {
				t.Errorf("throttle time %d ms", throttle)
			}
		})
	}
}

func TestChangedQuotaEndsTheWait(t *testing.T) {
	withQuota(t, quota.Produce, 1, func(r *rig, _ *fakeLog) {
		t := r.t.(*testing.T)
		c, began := r.pipe(), time.Now()
		resp := roundTrip[*kmsg.ProduceResponse](c, produceOf(1, "known", 0, makeBatch(t, 1, 100)))
		if ms := resp.ThrottleMillis; ms < 1e5 {
			t.Errorf("throttle time %d ms", ms)
		}
		synctest.Wait()
		expectCodes(t, r.pipe().do(quotaRequest("client-id=test", quota.Produce, -1)), codeNone)
		expectCodes(t, c.do(produceOf(1, "known", 0, makeBatch(t, 1, 100))), codeNone)
		if took := time.Since(began); took > 0 {
			t.Errorf("the producer waited %v", took)
		}
	})
}

// consume fetches the start of the log for 30 s, and returns the bytes that it got.
func consume(connect func() *client) (bytes int) {
	for began := time.Now(); time.Since(began) < 30*time.Second && bytes < 1e6; time.Sleep(10 * time.Millisecond) {
		bytes += len(part(roundTrip[*kmsg.FetchResponse](connect(), fetchOf(12, wanted{name: "known"})), 0).RecordBatches)
	}
	return bytes
}

func TestReadQuotas(t *testing.T) {
	for _, kind := range []quota.Kind{quota.Fetch, quota.BucketRead} {
		run := func(name string, test func(r *rig)) {
			t.Run(fmt.Sprint(kind, "/", name), func(t *testing.T) {
				withQuota(t, kind, 10_000, func(r *rig, log *fakeLog) {
					t := r.t.(*testing.T)
					log.fill(t, 100, 500)
					if kind == quota.BucketRead {
						log.change(func(v *partition.View) { v.LocalLogStart = 50 })
					}
					test(r)
				})
			})
		}
		run("consumers share it fairly", func(r *rig) {
			t := r.t.(*testing.T)
			began, got := time.Now(), make(chan int)
			for _, c := range []*client{r.pipe(), r.pipe()} {
				go func() { got <- consume(func() *client { return c }) }()
			}
			a, b := <-got, <-got
			wantRate(t, a+b, began)
			if min(a, b) < (a+b)/3 {
				t.Errorf("the consumers got %d and %d bytes", a, b)
			}
		})
		run("reconnecting gains nothing", func(r *rig) {
			t := r.t.(*testing.T)
			began, c := time.Now(), r.pipe()
			wantRate(t, consume(func() *client { _ = c.nc.Close(); c = r.pipe(); return c }), began)
		})
	}
}

func TestBucketQuotaSparesLocalReads(t *testing.T) {
	withQuota(t, quota.BucketRead, 1, func(r *rig, log *fakeLog) {
		t := r.t.(*testing.T)
		log.fill(t, 4, 500)
		log.change(func(v *partition.View) { v.LocalLogStart = 2 })
		for _, from := range []tiers.Offset{0, 2} {
			resp := roundTrip[*kmsg.FetchResponse](r.pipe(), fetchOf(12, wanted{name: "known", offset: from}))
			if size := len(part(resp, 0).RecordBatches); size == 0 || (resp.ThrottleMillis > 0) != (from == 0) {
				t.Errorf("from offset %d: %d bytes, throttle time %d ms", from, size, resp.ThrottleMillis)
			}
		}
	})
}

func TestRequestQuota(t *testing.T) {
	withQuota(t, quota.Request, 0.1, func(r *rig, _ *fakeLog) {
		t := r.t.(*testing.T)
		c := r.pipe()
		for range 20 {
			if ms := roundTrip[*kmsg.FetchResponse](c, fetchOf(12, wanted{name: "known"})).ThrottleMillis; ms > 0 {
				t.Fatalf("a fetch that only waits is throttled for %d ms", ms)
			}
		}
		began := time.Now()
		for range 1000 {
			c.do(kmsg.NewPtrMetadataRequest())
		}
		if took := time.Since(began); took < 38*time.Second || took > 40*time.Second { // 50 s less the burst
			t.Errorf("the requests took %v", took)
		}
	})
}

func TestMutationQuota(t *testing.T) {
	create := func(version int16, names ...string) *kmsg.CreateTopicsRequest {
		req := &kmsg.CreateTopicsRequest{Version: version}
		for _, name := range names {
			req.Topics = append(req.Topics, kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 20, ReplicationFactor: 1})
		}
		return req
	}
	withQuota(t, quota.Mutation, 1, func(r *rig, _ *fakeLog) {
		t := r.t.(*testing.T)
		resp := roundTrip[*kmsg.CreateTopicsResponse](r.pipe(), create(6, "a", "b", "known"))
		expectCodes(t, resp, codeNone, codeThrottled, 36)
		if _, exists := r.node.Topic("b"); exists || resp.ThrottleMillis != 9000 {
			t.Errorf("created: %v, throttle time %d ms", exists, resp.ThrottleMillis)
		}
		expectCodes(t, r.pipe().do(&kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{"a"}}), codeThrottled)
		more := []kmsg.CreatePartitionsRequestTopic{{Topic: "a", Count: 21}}
		expectCodes(t, r.pipe().do(&kmsg.CreatePartitionsRequest{Version: 3, Topics: more}), codeThrottled)
		auto := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("auto")}}}
		expectCodes(t, r.pipe().do(auto), codeUnknownPartition, codeNone)

		old, began := r.pipe(), time.Now()
		expectCodes(t, old.do(create(5, "b")), codeNone)
		expectCodes(t, old.do(&kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{"a"}}), codeNone)
		if took := time.Since(began); took != 29*time.Second {
			t.Errorf("an old client was muted for %v", took)
		}
	})
}

func TestDescribeAndAlterQuotas(t *testing.T) {
	withQuota(t, quota.Produce, 1, func(r *rig, _ *fakeLog) {
		t := r.t.(*testing.T)
		c := r.pipe()
		for i, entity := range []string{"user=ana", "user", "user=ana client-id"} {
			expectCodes(t, c.do(quotaRequest(entity, quota.Fetch, float64(2+i))), codeNone)
		}
		for _, entity := range []string{"", "ip=10.0.0.1", "group=a", "user=a user=b"} {
			expectCodes(t, c.do(quotaRequest(entity, quota.Fetch, 9)), codeInvalidRequest)
		}
		dry := quotaRequest("user=bo", quota.Fetch, 9)
		dry.ValidateOnly = true
		expectCodes(t, c.do(dry), codeNone)
		type component = kmsg.DescribeClientQuotasRequestComponent
		ana := component{EntityType: "user", Match: new("ana")}
		for want, req := range map[string]*kmsg.DescribeClientQuotasRequest{
			"0 [4 2 3 1]": {},
			"0 [4 2]":     {Components: []component{ana}},
			"0 [2]":       {Components: []component{ana}, Strict: true},
			"0 [3]":       {Components: []component{{EntityType: "user", MatchType: 1}}},
			"0 [4 1]":     {Components: []component{{EntityType: "client-id", MatchType: 2}}},
			"0 []":        {Components: []component{{EntityType: "ip", MatchType: 2}}},
			"42 []":       {Components: []component{ana, ana}},
			"35 []":       {Components: []component{{EntityType: "group", MatchType: 2}}},
		} {
			resp := roundTrip[*kmsg.DescribeClientQuotasResponse](c, req)
			var limits []float64
			for _, e := range resp.Entries {
				limits = append(limits, e.Values[0].Value)
			}
			if got := fmt.Sprint(resp.ErrorCode, limits); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	})
}
