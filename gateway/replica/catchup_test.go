package replica

import (
	"testing"
	"time"
)

// A round takes a fixed time, and that of its bytes. The fixed time changes halfway.
func TestCatchingUpGetsMostOfALinkInShortRounds(t *testing.T) {
	const ms, mostBytes = time.Millisecond, 10 << 20
	for _, c := range []struct {
		rate          float64
		before, after time.Duration
		share         float64 // of the link, at least
	}{
		{0.8e6, ms, ms, 0.95},
		{100e6, ms, ms, 0.95},
		{10e6, ms, 240 * ms, 0.45},
		{10e6, ms, time.Second, 0.45},
		{10e6, time.Second, ms, 0.95},
	} {
		var limit catchUp
		var now time.Time
		var sending, total, longest time.Duration
		for round := range 200 {
			fixed := c.before
			if round >= 100 {
				fixed = c.after
			}
			bytes := min(limit.allowance(now), mostBytes)
			limit.responded(now, bytes)
			transfer := time.Duration(float64(bytes) / c.rate * float64(time.Second))
			now = now.Add(fixed + transfer)
			if round >= 150 {
				sending, total, longest = sending+transfer, total+fixed+transfer, max(longest, fixed+transfer)
			}
		}
		if share := sending.Seconds() / total.Seconds(); share < c.share || longest > 2*c.after+350*ms {
			t.Errorf("%+v: got %.2f of the link, in rounds of up to %s", c, share, longest)
		}
	}
}
