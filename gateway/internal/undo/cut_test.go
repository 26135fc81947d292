package undo

import (
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

func TestCaptureBelowTheCutIsPartial(t *testing.T) {
	for name, c := range map[string]struct {
		cut, end tiers.Offset
		whole    bool
	}{
		"at the cut":       {7, 7, true},
		"after a failover": {7, 5, false},
		"without a cut":    {logEnd, 5, true},
	} {
		calls := []captureCall{{Below: 3}, {Below: c.cut}}
		if got := reachesCut(calls, []tiers.Offset{3, c.end}); got != c.whole {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
