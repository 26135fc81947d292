package bench

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// With a rate, a record that had to wait behind a server that stalls has waited
// since it was due: the stall cannot hide (coordinated omission).
func TestRateShowsAStall(t *testing.T) {
	const stall = 400 * time.Millisecond
	c := fake(t)
	var once sync.Once
	c.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
		once.Do(func() { wait(t.Context(), time.NewTimer(stall), stall) })
		return nil, nil, false
	})
	o := produceOptions(c.ListenAddrs(), 500)
	o.Rate, o.Buffered = 1000, 20 // the client itself is full at once
	rep := mustProduce(t, o)
	if rep.Records != 500 || rep.Latency.Max < 350 {
		t.Errorf("%+v, %+v", rep, rep.Latency)
	}
	// Some 400 records were due in the stall; their mean wait is half of it.
	if rep.Latency.P50 < 50 || rep.Latency.Mean < 80 {
		t.Errorf("the stall hides: %+v", rep.Latency)
	}
	if rep.Seconds < 0.49 {
		t.Errorf("500 records at 1000/s took %.2f s", rep.Seconds)
	}
}

// TestRateThatIsNotKept checks the note about unsent records, whose absence flatters the latency.
func TestRateThatIsNotKept(t *testing.T) {
	c := fake(t)
	o := produceOptions(c.ListenAddrs(), 0)
	o.Rate, o.Duration, o.Sync = 1000, 50*time.Millisecond, true
	var once sync.Once
	c.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
		once.Do(func() { wait(t.Context(), time.NewTimer(2*o.Duration), 2*o.Duration) }) // beyond the end
		return nil, nil, false
	})
	rep := mustProduce(t, o)
	if notes := strings.Join(rep.Notes, " "); rep.Records != 1 || !strings.Contains(notes, "records were scheduled but never sent") {
		t.Errorf("%+v", rep)
	}
	o = produceOptions(fake(t).ListenAddrs(), 50)
	o.Rate = 1000
	if rep := mustProduce(t, o); len(rep.Notes) > 0 {
		t.Errorf("%q", rep.Notes)
	}
}

// TestProduceInterruptedInAStall checks that an interrupt does not wait for an unresponsive server,
// even with Sync.
func TestProduceInterruptedInAStall(t *testing.T) {
	for _, alone := range []bool{false, true} {
		c := fake(t)
		mustProduce(t, produceOptions(c.ListenAddrs(), 1)) // makes the topic
		ctx, cancel := context.WithCancel(t.Context())
		held := make(chan struct{})
		c.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
			cancel()
			<-held
			return nil, nil, false
		})
		o := produceOptions(c.ListenAddrs(), 10)
		o.Sync = alone
		opts, err := o.client()
		if err != nil {
			t.Fatal(err)
		}
		cl, err := o.open(t.Context(), opts...)
		if err != nil {
			t.Fatal(err)
		}
		p := &producing{o: o, watch: newStopwatch(), grace: time.Millisecond, clients: []*kgo.Client{cl}}
		began := time.Now()
		err = p.all(ctx, p.senders())
		if err == nil || p.acked.Load() != 0 || time.Since(began) > deliveryTime/2 {
			t.Errorf("sync %t: %d acknowledged after %v, %v", alone, p.acked.Load(), time.Since(began), err)
		}
		close(held)
		cl.Close()
	}
}

// TestProduceIsRejected checks that a persistent error, such as a full disk, ends the run.
func TestProduceIsRejected(t *testing.T) {
	c := fake(t)
	mustProduce(t, produceOptions(c.ListenAddrs(), 1)) // makes the topic
	c.ControlKey(int16(kmsg.Produce), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		r := req.(*kmsg.ProduceRequest)
		resp := r.ResponseKind().(*kmsg.ProduceResponse)
		for _, topic := range r.Topics {
			out := kmsg.NewProduceResponseTopic()
			out.Topic, out.TopicID = topic.Topic, topic.TopicID
			for _, p := range topic.Partitions {
				part := kmsg.NewProduceResponseTopicPartition()
				part.Partition, part.ErrorCode = p.Partition, kerr.KafkaStorageError.Code
				out.Partitions = append(out.Partitions, part)
			}
			resp.Topics = append(resp.Topics, out)
		}
		return resp, nil, true
	})
	o := produceOptions(c.ListenAddrs(), 1000)
	o.tries = 3
	rep, err := Produce(t.Context(), o)
	if !errors.Is(err, kerr.KafkaStorageError) || rep.Records != 0 {
		t.Errorf("%+v, %v", rep, err)
	}
}
