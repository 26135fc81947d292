package partition

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
)

// The policy answers differently when the second segment is rewritten.
func TestFailedPassReportsWhatItChanged(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		r.config.Compaction.MaxDropPercent, r.limits.CheckInterval = 100, 1000*time.Hour
		r.config.Local.SegmentBytes = 1000 // so that the two segments are not merged
		calls, long := 0, strings.Repeat("x", 600)
		r.useRecordPolicy(func(_ *plugins.Batch, rec plugins.Record) plugins.Verdict {
			switch string(rec.Key) {
			case "b":
				return replaceValue("new")
			case "c":
				calls++
				return replaceValue(fmt.Sprint(calls))
			}
			return plugins.Verdict{Drop: rec.Superseded || string(rec.Key) == "d"}
		})
		r.write("a=1,b=1,x=" + long + " | a=2,a=3,c=0,d=1,y=" + long + " |")
		res, err := r.o.Compact(r.t.Context())
		for _, want := range []string{"replaced a record differently", "already rewritten 1 segment, " +
			"and these changes remain: 1 removed as superseded, 0 dropped by the policy, 1 replaced by the policy"} {
			if !strings.Contains(fmt.Sprint(err), want) {
				r.t.Errorf("got %v, want %q", err, want)
			}
		}
		if want := (CompactionCounts{Kept: 7, Superseded: 1, PolicyReplaced: 1}); res.CompactionCounts != want {
			r.t.Errorf("got %+v, want %+v", res.CompactionCounts, want)
		}
		r.wantValues("1:new 2:" + long + " 3:2 4:3 5:0 6:1 7:" + long)
	})
}
