package broker

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// TestPublishOnAFullDisk: a directory bucket on the full data disk may use the reserved space. A
// bucket that is full for another reason may not.
func TestPublishOnAFullDisk(t *testing.T) {
	for _, full := range []bool{true, false} {
		r := newRig(t)
		r.change = func(o *Options) { o.Disk.KeepFree(64 << 20) }
		n := r.start()
		topic := n.create("orders", 1)
		if full {
			free, total, err := r.disk.Free(dataDir)
			if err != nil {
				t.Fatal(err)
			}
			r.disk.SetCapacity(total - free)
			n.disk.CheckRoom()
		}
		r.bucket.Add(memory.Fault{Ops: memory.OpPut, Times: 2, Err: fmt.Errorf("%w: %w", remote.ErrUnavailable, syscall.ENOSPC)})
		err := n.DeleteTopic(t.Context(), topic.ID)
		_, kept := r.disk.Stat(dataDir + "/reserve")
		if full && (err != nil || kept == nil) {
			t.Errorf("on a full disk: %v, the reserve: %v", err, kept)
		}
		if !full && (tiers.KindOf(err) != tiers.RemoteUnavailable || kept != nil || n.ReadOnly() != nil) {
			t.Errorf("the bucket is full: %v, the reserve: %v, read-only: %v", err, kept, n.ReadOnly())
		}
		r.disk.SetCapacity(0)
		n.end()
	}
}
