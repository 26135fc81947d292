package kafka

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/testenv/bubble"
)

// TestT8RunawayClients: a client that keeps requesting an unknown topic is throttled. Other clients
// are unaffected, as are its own successful requests.
func TestT8RunawayClients(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, Limits{})
		defer r.stop()
		r.node.create(t, "known", 1)
		r.node.autoOff = true
		runaway, good := r.pipe(), r.pipe()
		defer runaway.nc.Close()
		defer good.nc.Close()
		roundTrip[*kmsg.MetadataResponse](good, kmsg.NewPtrMetadataRequest())
		missing := kmsg.NewPtrMetadataRequest()
		missing.Version = 12
		topic := kmsg.NewMetadataRequestTopic()
		topic.Topic = new("missing")
		missing.Topics = append(missing.Topics, topic)
		began, requested, reported := time.Now(), 0, int32(0)
		for ; time.Since(began) < 10*time.Second && requested < 10_000; requested++ {
			reported = max(reported, roundTrip[*kmsg.MetadataResponse](runaway, missing).ThrottleMillis)
		}
		if requested > 10*failuresPerSecond+failuresAtOnce+1 || reported == 0 || reported > 100 {
			t.Errorf("%d requests in 10 s, throttled for %d ms", requested, reported)
		}
		fetch := fetchOf(12, wanted{name: "missing"})
		if ms := roundTrip[*kmsg.FetchResponse](runaway, fetch).ThrottleMillis; ms == 0 {
			t.Error("a fetch that fails, too, is not held back")
		}
		time.Sleep(time.Second)
		before := time.Now()
		for range 1000 {
			roundTrip[*kmsg.MetadataResponse](good, kmsg.NewPtrMetadataRequest())
			roundTrip[*kmsg.MetadataResponse](runaway, kmsg.NewPtrMetadataRequest())
		}
		if took := time.Since(before); took > 0 {
			t.Errorf("what does not fail takes %v", took)
		}
	})
}
