package wal

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// limit lowers the size limit of stored values while the WAL is idle.
func limit(w *WAL, n int) {
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.maxValue = n
}

func TestEntryAboveTheLimitIsRejected(t *testing.T) {
	withRig(t, func(r *rig) {
		w := r.start()
		l := r.lead(w, switched(0))
		r.write(l, "a")
		limit(w, 50)
		r.rejected(r.send(l, plain, "b"), tiers.InvalidRequest)
		limit(w, maxValue)
		r.write(l, "c")
		r.wantLog(l, "100=a", "110=c")
	})
}

func TestCommitLogBacklogIsSplitAtTheLimit(t *testing.T) {
	withRig(t, func(r *rig) {
		w := r.start()
		l := r.lead(w, switched(0))
		r.write(l, "a")
		const size = 250 // two entries
		limit(w, size)
		hold := make(chan struct{})
		r.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "wal/index/", Hold: hold})
		want, pending := []string{"100=a"}, []*Pending{}
		for i := range 8 {
			want, pending = append(want, fmt.Sprint(110+10*i, "=b")), append(pending, r.send(l, plain, "b"))
			time.Sleep(time.Second)
		}
		before := r.bucket.Keys("wal/index/")
		close(hold)
		for i, p := range pending {
			r.acked(p, tiers.Offset(110+10*i))
		}
		for _, key := range r.bucket.Keys("wal/index/") {
			if o, err := r.bucket.Stat(r.Context(), key); !slices.Contains(before, key) && o.Size > size+headerSize {
				r.Errorf("%s has %d bytes: %v", key, o.Size, err)
			}
		}
		r.wantLog(r.lead(r.loseMachine(w), switched(0)), want...)
	})
}

func TestUnreadableCheckpointIsNotStored(t *testing.T) {
	withRig(t, func(r *rig) {
		w := r.start()
		r.write(r.lead(w, switched(0)), "a")
		synctest.Wait()
		before, stored := r.bucket.Keys("wal/index/"), r.store.base
		invalid := w.snapshot()
		invalid.objects[0].size = maxStored + 1
		if _, err := w.checkpoint(r.Context(), invalid); err == nil {
			r.Error("a checkpoint with an invalid object size was accepted")
		}
		limit(w, 50)
		if _, err := w.checkpoint(r.Context(), w.snapshot()); err == nil {
			r.Error("a checkpoint above the size limit was accepted")
		}
		if after := r.bucket.Keys("wal/index/"); !slices.Equal(after, before) || r.store.base != stored {
			r.Errorf("the bucket has %v, want %v; the store begins at %d, want %d", after, before, r.store.base, stored)
		}
	})
}
