package wal

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
	"github.com/strandline-io/strandline/tiers/selection"
)

func TestUndecodableRecordsMatchUnlessAnotherTopicOwnsThem(t *testing.T) {
	withRig(t, func(r *rig) {
		w, owner, other := r.start(), switched(0).ID.Topic, tiers.TopicID{8}
		r.write(r.lead(w, switched(0)), "a")
		want := func(topic tiers.TopicID, verdict selection.Verdict, objects int) {
			judge := func(*batch.Record) (selection.Verdict, error) { return verdict, errors.New("no schema") }
			keys, err := w.FindRecords(r.Context(), topic, func(context.Context) selection.Judge { return judge })
			if len(keys) != objects || (err != nil) != (verdict != selection.Undecodable) {
				r.Errorf("topic %s, verdict %d: %v, %v", topic, verdict, keys, err)
			}
		}
		want(owner, selection.Undecodable, 1)
		want(owner, selection.Lacks, 0) // the verdict is not known yet
		want(other, selection.Undecodable, 0)
		data, _ := r.bucket.Bytes(r.bucket.Keys(dataPrefix)[0])
		_, err := r.bucket.Put(r.Context(), objectID{1}.key(), remote.BytesBody(data), remote.PutOptions{})
		r.must(err)
		want(other, selection.Undecodable, 1) // no commit names the topic of the copy
	})
}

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

// The object is released just after a round of the maintenance, which would keep it for two intervals.
func TestReleaseInAClusterTakesOneInterval(t *testing.T) {
	withRig(t, func(r *rig) {
		l := r.peers(1)[0]
		keys, began := r.bucket.Keys(dataPrefix), time.Now()
		r.must(l.Prune(r.Context(), 110, 0))
		for len(keys) > 0 {
			time.Sleep(time.Second)
			var err error
			keys, _, err = l.w.Release(r.Context(), keys, func([]string) (bool, error) { return false, nil })
			r.must(err)
		}
		if took := time.Since(began); took < maintenanceInterval || took > maintenanceInterval+10*time.Second {
			r.Errorf("the object was deleted after %s, want just over %s", took, maintenanceInterval)
		}
	})
}
