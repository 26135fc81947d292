package repair

import (
	"context"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
)

// The replica has the records before the loss, but sends no producer snapshot.
func TestAcceptedLossAbortsAnOpenTransactionWithoutASnapshot(t *testing.T) {
	disk := newHost(t, 0, data(0, 7, "committed"), marker(1, true), data(2, 7, "undecided"), nil).disk()
	replica := func(ctx context.Context, want local.Range) (Page, error) {
		page, err := disk(ctx, want)
		page.Producers = nil
		return page, err
	}
	p, v := &Pass{Replicas: []Source{replica}}, newHost(t, 5).view()
	r := absent(v, local.Range{To: 5}, replica)
	must(p.restoreAborts(t.Context(), v, tiers.RemoteSegment{End: 5}, &r, checked(r.salvage(t.Context(), nil))))
	if want := []local.AbortedTxn{{ProducerID: 7, First: 2, Last: 3}}; !slices.Equal(r.aborted, want) {
		t.Errorf("the aborted transactions are %v, want %v", r.aborted, want)
	}
}
