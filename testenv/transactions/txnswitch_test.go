package transactions

import (
	"errors"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/testenv/await"
)

// Flink does not write the records of an aborted transaction again.
func TestX6SwitchAbortsNothingByDefault(t *testing.T) {
	n := startLog(t, 1, nil)
	ctx, start := t.Context(), client.Switch{Action: client.SwitchStart}
	p := newTxnProducer(t, n, "slow", false)
	p.write(0, "open")
	err := n.Admin().AlterConfigs(ctx, "log", map[string]*string{"diskless.enable": new("true")})
	problem, ok := errors.AsType[*client.Problem](err)
	if !ok || !problem.Retryable || !strings.Contains(problem.Detail, "slow") {
		t.Fatalf("diskless.enable during a transaction returned %v", err)
	}
	st, err := n.Admin().Switch(ctx, "log", start)
	must(t, err)
	if st.Waiting == nil || len(st.Waiting.Transactions) != 1 || st.Waiting.Transactions[0].ID != "slow" {
		t.Fatalf("a switch during a transaction returned %+v", st)
	}
	other := newTxnProducer(t, n, "new", false) // the drain has ended
	other.write(0, "later")
	other.commit()
	p.commit()
	await.True(t, "the switch", func() bool {
		st, err := n.Admin().SwitchStatus(ctx, "log")
		return err == nil && st.Done
	})
	await.True(t, "the last owner", func() bool { // each phase has its own
		o, err := n.Broker().Owner("log", 0)
		return err == nil && o.Identity().Seal.Phase >= seal.Phase2 && o.View().LastStable == 4
	})
	wantVisible(t, n, 0, "open", "later")
}
