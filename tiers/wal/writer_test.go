package wal

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestPartitionsShareOneObject(t *testing.T) {
	withRig(t, func(r *rig) {
		w := r.start()
		var logs []*Log
		for i := range int32(200) {
			logs = append(logs, r.lead(w, switched(i)))
		}
		time.Sleep(time.Second)
		before := len(r.puts(""))
		var pending []*Pending
		for _, value := range []string{"a", "b"} {
			for _, l := range logs {
				pending = append(pending, r.send(l, plain, value))
			}
		}
		for i, p := range pending {
			r.acked(p, tiers.Offset(100+i/200*10))
			r.wantLog(p.log, "100=a", "110=b")
		}
		if puts, reads := len(r.puts(""))-before, len(r.bucket.Calls(memory.OpAny, dataPrefix))-1; puts != 2 || reads != 0 {
			r.Fatalf("%d PUTs and %d reads, want the object, its commit and no read", puts, reads)
		}
	})
}

func TestIdleNodeMakesNoRequests(t *testing.T) {
	withRig(t, func(r *rig) {
		w := r.start()
		if time.Sleep(time.Hour); len(r.puts("")) > 0 {
			r.Fatal("a node without object-first topics wrote", r.puts(""))
		}
		r.write(r.lead(w, switched(0)), "a")
		time.Sleep(2 * checkpointInterval)
		before := len(r.bucket.Calls(memory.OpAny, ""))
		if time.Sleep(time.Hour); len(r.bucket.Calls(memory.OpAny, "")) != before {
			r.Fatal(r.bucket.Calls(memory.OpAny, "")[before:])
		}
	})
}

func TestFlushBudget(t *testing.T) {
	for _, c := range []struct{ valueBytes, objects int }{{1, 5}, {2000, 20}} {
		withRig(t, func(r *rig) {
			l := r.lead(r.start(), switched(0))
			for range 100 {
				r.send(l, plain, strings.Repeat("x", c.valueBytes))
				time.Sleep(10 * time.Millisecond)
			}
			if n := len(r.puts(dataPrefix)); n != c.objects {
				r.Errorf("values of %d bytes: %d objects in one second, want %d", c.valueBytes, n, c.objects)
			}
		})
	}
}

func TestBlockedProducerIsFlushedEarly(t *testing.T) {
	withRig(t, func(r *rig) {
		l, sequence := r.lead(r.start(), switched(0)), int32(0)
		r.write(l, "a")
		for _, batches := range []int{maxInFlight, maxInFlight - 1} {
			var last *Pending
			for range batches {
				last, sequence = r.send(l, producer(sequence), "b"), sequence+10
			}
			if time.Sleep(60 * time.Millisecond); finished(last) != (batches == maxInFlight) {
				r.Fatalf("%d batches in flight: acknowledged=%t", batches, finished(last))
			}
		}
	})
}

func TestIdempotentProducer(t *testing.T) {
	withRig(t, func(r *rig) {
		w := r.start()
		l := r.lead(w, switched(0))
		first, again, gap, next := r.send(l, producer(0), "a"), r.send(l, producer(0), "a"), r.send(l, producer(30), "x"), r.send(l, producer(10), "b")
		r.acked(first, 100)
		r.acked(again, 100)
		r.rejected(gap, tiers.OutOfOrderSequence)
		r.acked(next, 110)
		for range 2 { // from the entries, then from a checkpoint
			w = r.loseMachine(w)
			l = r.lead(w, switched(0))
			r.acked(r.send(l, producer(10), "b"), 110)
			r.rejected(r.send(l, batch.Builder{ProducerID: 9, BaseSequence: 20}, "x"), tiers.InvalidProducerEpoch)
			r.wantLog(l, "100=a", "110=b")
		}
	})
}

func TestBatchWithoutItsTransactionIsRejected(t *testing.T) {
	withRig(t, func(r *rig) {
		data, h := build(batch.Builder{ProducerID: 1, Transactional: true}, "a")
		_, err := r.lead(r.start(), switched(0)).Append(r.Context(), data, h)
		r.wantKind(err, tiers.InvalidRequest)
	})
}

// Every write fails both before and after it takes effect. Later batches must not overtake.
func TestFailedWritesKeepOrder(t *testing.T) {
	bucketFault := func(key string, applied bool) func(*rig) {
		return func(r *rig) {
			r.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: key, Times: 4, Applied: applied, Err: remote.ErrUnavailable})
		}
	}
	for name, inject := range map[string]func(*rig){
		"object": bucketFault(dataPrefix, false), "object applied": bucketFault(dataPrefix, true),
		"commit log": bucketFault(indexPrefix, false), "commit log applied": bucketFault(indexPrefix, true),
		"commit": func(r *rig) { r.store.failBefore.Store(4) }, "commit applied": func(r *rig) { r.store.failAfter.Store(4) },
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				w := r.start()
				l := r.lead(w, switched(0))
				time.Sleep(time.Second)
				inject(r)
				a := r.send(l, plain, "a")
				if time.Sleep(400 * time.Millisecond); w.Err() == nil {
					r.Error("the failure is not reported")
				}
				r.acked(r.send(l, plain, "b"), 110)
				r.acked(a, 100)
				synctest.Wait() // the acknowledgement precedes the end of the retry
				r.must(w.Err())
				r.wantLog(r.loseMachine(w).Attach(switched(0)), "100=a", "110=b")
			})
		})
	}
}

func finished(p *Pending) bool {
	synctest.Wait()
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

func TestAckModes(t *testing.T) {
	for ack, end := range map[Ack]tiers.Offset{AckCommitLog: 100, AckCommit: 110} {
		withRig(t, func(r *rig) {
			r.Ack = ack
			l := r.lead(r.start(), switched(0))
			time.Sleep(time.Second)
			hold := make(chan struct{})
			r.bucket.Add(memory.Fault{Key: indexPrefix, Hold: hold})
			first := r.send(l, producer(0), "a")
			time.Sleep(300 * time.Millisecond)
			duplicate := r.send(l, producer(0), "a")
			time.Sleep(maxUnpublished)
			late := r.send(l, producer(10), "b")
			time.Sleep(time.Second)
			if s, early := l.Status(), ack == AckCommit; s.End != end || s.Published != 100 || finished(first) != early || finished(duplicate) != early || finished(late) {
				r.Fatalf("%s without the commit log: %+v, acknowledged %t %t %t", ack, s, finished(first), finished(duplicate), finished(late))
			}
			close(hold)
			r.acked(late, 110)
			r.acked(duplicate, 100)
		})
	}
}

func TestBackPressure(t *testing.T) {
	withRig(t, func(r *rig) {
		r.BufferBytes = 15_000
		l, value := r.lead(r.start(), switched(0)), strings.Repeat("x", 1000)
		r.bucket.Add(memory.Fault{Key: dataPrefix, Sticky: true, Err: remote.ErrDenied})
		first := r.send(l, plain, value)
		ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
		defer cancel()
		data, h := build(plain, value)
		if _, err := l.Append(ctx, data, h); tiers.KindOf(err) != tiers.TimedOut || !errors.Is(err, remote.ErrDenied) {
			r.Fatalf("append to a full buffer: %v", err)
		}
		r.bucket.Clear()
		r.acked(r.send(l, plain, value+value), 110) // larger than the whole buffer
		r.acked(first, 100)
	})
}

func TestTwoNodesCommit(t *testing.T) {
	withRig(t, func(r *rig) {
		r.PollEvery = time.Hour
		a := r.lead(r.start(), switched(0))
		other, err := r.open()
		r.must(err)
		b := other.Attach(switched(0))
		r.acked(r.send(a, producer(0), "a"), 100)
		r.acked(r.send(b, producer(0), "a"), 100)
		r.store.failBefore.Store(4) // b plans its entry, and a commits before b's retry
		late := r.send(b, plain, "c")
		time.Sleep(700 * time.Millisecond)
		r.acked(r.send(a, plain, "b"), 110)
		r.acked(late, 120)
		r.must(a.Sync(r.Context()))
		r.wantLog(a, "100=a", "110=b", "120=c")
		r.write(a, "d")
		time.Sleep(2 * checkpointInterval) // b must load the checkpoint that replaced the entries
		r.must(b.Sync(r.Context()))
		r.wantLog(b, "100=a", "110=b", "120=c", "130=d")
	})
}
