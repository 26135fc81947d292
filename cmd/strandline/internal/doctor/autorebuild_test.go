package doctor

import (
	"testing"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/control"
)

func TestClaimCheckWithAutoRebuild(t *testing.T) {
	for _, c := range []struct {
		empty bool
		claim control.ClaimRecord
		want  Status
	}{
		{true, control.ClaimRecord{LeaseMs: 1000}, Warn},
		{true, control.ClaimRecord{}, Failed},
		{false, control.ClaimRecord{LeaseMs: 1000}, OK},
		{false, control.ClaimRecord{Released: true}, OK},
		{false, control.ClaimRecord{Instance: "rebuild-1"}, OK},
		{false, control.ClaimRecord{}, Failed},
	} {
		s := gateway.Standing{Claim: &c.claim, New: c.empty, Known: !c.empty}
		if got := withAutoRebuild(evaluateStanding(s, "/data", false), s); got.Status != c.want {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}
