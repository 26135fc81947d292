package wal

import (
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// produceFor runs a client with one request in flight for a minute. queued returns how many records
// it has ready after the given time and the given number of records.
func (r *rig) produceFor(l *Log, queued func(elapsed time.Duration, sent int) int) (sent int) {
	ctx := new(Flow).Context(r.Context(), func() string { return "app" })
	for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(5 * time.Millisecond) {
		records := make([]batch.Record, queued(time.Since(began), sent))
		if len(records) == 0 {
			continue
		}
		for i := range records {
			records[i].Offset = tiers.Offset(i)
		}
		data, _ := plain.Build(records)
		h, _ := batch.Parse(data)
		p, err := l.Append(ctx, data, h)
		r.must(err)
		r.acked(p, tiers.Offset(100+sent))
		sent += len(records)
	}
	return sent
}

func TestWaitingProducerIsFlushedEarlyAndReported(t *testing.T) {
	for records, remedy := range map[int]string{1: "asynchronously", 5: "producer.override.batch.size"} {
		withLevel2(t, func(r *rig) {
			r.slow(steady)
			w := r.start()
			sent := r.produceFor(r.lead(w, switched(0)), func(time.Duration, int) int { return records })
			if each := time.Minute / time.Duration(sent/records); each > steady()*27/10 {
				r.Errorf("a batch of %d took %v", records, each)
			}
			got := w.WaitingProducers(switched(0).ID.Topic)
			if len(got) != 1 || got[0].Client != "app" || got[0].RecordsInFlight != int64(records) ||
				int(got[0].RecordsPerSecond)/records != 12 || !strings.Contains(got[0].Remedy(), remedy) {
				r.Errorf("reported %+v", got)
			}
			if time.Sleep(2 * reportedFor); len(w.WaitingProducers(switched(0).ID.Topic)) > 0 {
				r.Error("an idle producer is still reported")
			}
		})
	}
}

// Before flows were recognized, a trickle cost five flushes per second, each with a claim read.
func TestTrickleIsNotTakenForAWaitingProducer(t *testing.T) {
	for _, perSecond := range []float64{2, 5, 7, 10, 14, 20, 50, 300} {
		withLevel2(t, func(r *rig) {
			r.slow(steady)
			w := r.start()
			r.produceFor(r.lead(w, switched(0)), func(elapsed time.Duration, sent int) int {
				return int(elapsed.Seconds()*perSecond) - sent
			})
			if flushes := len(r.puts(dataPrefix)); flushes > 312 || len(w.WaitingProducers(switched(0).ID.Topic)) > 0 {
				r.Errorf("%v records/s: %d flushes, reported %v", perSecond, flushes, w.WaitingProducers(switched(0).ID.Topic))
			}
		})
	}
}
