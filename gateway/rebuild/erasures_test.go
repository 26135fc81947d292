package rebuild

import (
	"fmt"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
)

func TestAbandonedEraseRequestIsNotCovered(t *testing.T) {
	const body = `{"selector":{"id":%[1]q},"status":{"state":%[1]q,"ended_at":"2026-01-01T00:00:00Z"}}`
	r := new(run)
	for _, state := range []string{"abandoned", "complete"} {
		r.state.Documents = append(r.state.Documents, control.Document{Kind: "erase", Body: fmt.Appendf(nil, body, state)})
	}
	if got := (&Reading{run: r}).Erasures(); !slices.Equal(got, []string{"complete"}) {
		t.Errorf("got %q", got)
	}
}
