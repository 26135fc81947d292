package pause

import (
	"context"
	"testing"
)

func TestWaiterForATurnKeepsItsDeadline(t *testing.T) {
	var turn Turn
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for range 20 {
		if free, held := turn.Take(ended), turn.Take(ended); free != nil || held == nil {
			t.Fatalf("taking a free turn returned %v, and a held one %v", free, held)
		}
		turn.Release()
	}
}
