package broker

import (
	"context"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestFinalUploadsLeaveTimeToCloseTheRemainingPartitions(t *testing.T) {
	for _, c := range []struct {
		partitions  int32
		limit, want time.Duration
	}{
		{1, 4 * time.Second, 2998 * time.Millisecond},
		{finalUploads + 100, 4 * time.Second, 2800 * time.Millisecond},
		{finalUploads + 100, 200 * time.Millisecond, 75 * time.Millisecond}, // uploads keep half of their share
	} {
		bubble.Test(t, func(t *testing.T) {
			r := newRig(t)
			n := r.start()
			defer n.end()
			n.create("orders", c.partitions)
			for i := range c.partitions {
				if _, err := n.append("orders", i, "v"); err != nil {
					t.Fatal(err)
				}
			}
			hold := make(chan struct{})
			defer close(hold)
			r.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "topics/", Sticky: true, Hold: hold})
			ctx, cancel := context.WithTimeout(t.Context(), c.limit)
			defer cancel()
			began := time.Now()
			n.UploadDiskOnly(ctx)
			if took := time.Since(began); took != c.want {
				t.Errorf("%d partitions: the uploads took %v of %v, want %v", c.partitions, took, c.limit, c.want)
			}
		})
	}
}
