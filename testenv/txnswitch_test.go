package testenv_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

// Flink does not write the records of an aborted transaction again.
func TestX6SwitchAbortsNothingByDefault(t *testing.T) {
	n := startLog(t, 1, nil)
	ctx, start := t.Context(), client.Switch{Action: client.SwitchStart}
	p := newTxnProducer(t, n, "slow", false)
	p.write(0, "open")
	_, err := n.Admin().Switch(ctx, "log", start)
	for _, err := range []error{err, n.Admin().AlterConfigs(ctx, "log", map[string]*string{"diskless.enable": new("true")})} {
		if problem, ok := errors.AsType[*client.Problem](err); !ok || !problem.Retryable || !strings.Contains(problem.Detail, "slow") {
			t.Fatalf("a switch during a transaction returned %v", err)
		}
	}
	other := newTxnProducer(t, n, "new", false) // the drain has ended
	other.write(0, "later")
	other.commit()
	p.commit()
	wantVisible(t, n, 0, "open", "later")
	_, err = n.Admin().Switch(ctx, "log", start)
	must(t, err)
}
