package broker

import (
	"context"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestDeleteTopicCancelsAHungUpload(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		n := r.start()
		topic := n.create("orders", 1)
		reached := make(chan memory.Call, 1)
		r.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "topics/", Hold: make(chan struct{}), Reached: reached})
		if _, err := n.append("orders", 0, "v"); err != nil {
			t.Fatal(err)
		}
		if err := n.owner("orders", 0).Roll(t.Context()); err != nil {
			t.Fatal(err)
		}
		<-reached
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := n.DeleteTopic(ctx, topic.ID); err != nil || ctx.Err() != nil {
			t.Fatalf("the deletion waited for the upload: %v, %v", err, ctx.Err())
		}
	})
}
