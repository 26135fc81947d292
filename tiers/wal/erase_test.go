package wal

import (
	"context"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestAwaitBufferedWaitsForASlowEarlierObject(t *testing.T) {
	withRig(t, func(r *rig) {
		w := r.start()
		l := r.lead(w, switched(0))
		r.must(w.AwaitBuffered(r.Context()))
		hold := make(chan struct{})
		r.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: dataPrefix, Hold: hold})
		r.send(l, plain, "slow")
		time.Sleep(time.Second)
		r.send(l, plain, "fast")
		ctx, cancel := context.WithTimeout(r.Context(), time.Second)
		defer cancel()
		if w.AwaitBuffered(ctx) == nil {
			r.Errorf("it returned with only the objects %v in the bucket", r.bucket.Keys(dataPrefix))
		}
		close(hold)
		if r.must(w.AwaitBuffered(r.Context())); len(r.bucket.Keys(dataPrefix)) != 2 {
			r.Errorf("the bucket has the objects %v, want two", r.bucket.Keys(dataPrefix))
		}
	})
}

func TestTheLoserOfAHedgedWriteEndsByItselfBeforeAnErase(t *testing.T) {
	withRig(t, func(r *rig) {
		w := r.start()
		l := r.lead(w, switched(0))
		for range 20 { // earns a hedge
			r.write(l, "a")
		}
		hold := make(chan struct{})
		r.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: dataPrefix, Hold: hold})
		r.write(l, "hedged")
		ctx, cancel := context.WithTimeout(r.Context(), time.Second)
		defer cancel()
		if w.AwaitBuffered(ctx) == nil {
			r.Errorf("the first request was cancelled, or is not awaited")
		}
		close(hold)
		r.must(w.AwaitBuffered(r.Context()))
	})
}
