package stall

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
)

func TestOnlySilenceEndsATransfer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := After(t.Context(), 10*time.Second)
		defer cancel()
		r := Reader(ctx, strings.NewReader("slow"))
		for range 4 {
			time.Sleep(9 * time.Second)
			if _, err := r.Read(make([]byte, 1)); err != nil || ctx.Err() != nil {
				t.Fatalf("a slow transfer ended: %v, %v", err, ctx.Err())
			}
		}
		time.Sleep(9 * time.Second)
		_, _ = r.Read(make([]byte, 1)) // it returns no byte
		time.Sleep(2 * time.Second)
		if err := context.Cause(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("after 11 s of silence, the cause is %v", err)
		}
	})
}
