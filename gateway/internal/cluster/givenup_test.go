package cluster

import (
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

func TestUnreadableDocumentGivesUpTheLogsSoFar(t *testing.T) {
	now := time.Unix(100, 0)
	for body, want := range map[string]bool{"": false, "{}": false, "{": true, "null": true, `{"node-1": 5}`: true} {
		g := decodeGivenUp([]byte(body), now)
		if got := g.covers(1, tiers.PartitionID{}, now.Add(-time.Second), now); got != want {
			t.Errorf("%q covers an earlier log: %v", body, got)
		}
		if g.covers(1, tiers.PartitionID{}, now.Add(time.Second), time.Time{}) {
			t.Errorf("%q covers a later log", body)
		}
	}
}
