package transactions

import (
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/txnstate"
)

func TestWarning(t *testing.T) {
	for _, c := range []struct {
		state      txnstate.State
		partitions int
		age        time.Duration
		want       string
	}{
		{txnstate.Ongoing, 1, time.Minute, ""},
		{txnstate.Ongoing, 1, 2 * time.Minute, "open for 2m0s and holds back readers and uploads: wait for its timeout of 15m0s"},
		{txnstate.Ongoing, 0, 2 * time.Minute, ""},
		{txnstate.PrepareCommit, 1, time.Second, ""},
		{txnstate.PrepareAbort, 1, time.Minute, "in state PrepareAbort for 1m0s"},
	} {
		r := txnstate.Row{ID: "a", State: c.state, TimeoutMs: 900_000, Partitions: make([]txnstate.Participant, c.partitions)}
		if got := warning(&r, time.UnixMilli(0).Add(c.age)); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
