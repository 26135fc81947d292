package repair

import (
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers/local"
)

// The result is recorded as an accepted loss, which makes every replica drop its copy.
func TestLackingLeavesOutWhatAReplicaHas(t *testing.T) {
	first := newHost(t, 1, data(1, noProducer, "a"), data(2, noProducer, "b")).disk()
	second := newHost(t, 4, data(4, noProducer, "c")).disk()
	got := checked(ReplicaCopies{Replicas: []Source{first, second}, Epoch: 1}.Lacking(t.Context(), local.Range{To: 7}))
	if want := []local.Range{{From: 0, To: 1}, {From: 3, To: 4}, {From: 5, To: 7}}; !slices.Equal(got, want) {
		t.Errorf("the replicas lack %v, want %v", got, want)
	}
}
