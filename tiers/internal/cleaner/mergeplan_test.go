package cleaner

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

func TestMergePlan(t *testing.T) {
	type rows = []tiers.RemoteSegment
	const hour, byDay = int64(3_600_000), "0-3 3-6"
	for name, c := range map[string]struct {
		change func(*MergePlan, rows)
		want   string
	}{
		"days that have ended":  {func(*MergePlan, rows) {}, byDay},
		"an open day":           {func(m *MergePlan, _ rows) { m.Now = 47 * hour }, "0-3"},
		"uploads on their way":  {func(m *MergePlan, _ rows) { m.Now = 49 * hour }, "0-3"},
		"a week that has ended": {func(m *MergePlan, _ rows) { m.Now = 200 * hour }, "0-6"},
		"a request":             {func(m *MergePlan, _ rows) { m.Now, m.Requested, m.KeepLocal = 0, true, true }, "0-6"},
		"a short span":          {func(m *MergePlan, _ rows) { m.Span = 16 * time.Hour }, "0-2 2-4 4-6"},
		"the size limit":        {func(m *MergePlan, _ rows) { m.Bytes, m.Requested = 400, true }, "0-4 4-6"},
		"a large segment":       {func(m *MergePlan, r rows) { r[0].Size = m.Bytes / 2 }, "1-3 3-6"},
		"the seal":              {func(m *MergePlan, _ rows) { m.Seal = 20 }, "0-2 3-6"},
		"a seal in a segment":   {func(m *MergePlan, _ rows) { m.Seal = 15 }, "3-6"},
		"the log start":         {func(m *MergePlan, _ rows) { m.Start = 5 }, "1-3 3-6"},
		"a gap":                 {func(_ *MergePlan, r rows) { r[2].Base++ }, "0-2 3-6"},
		"local retention":       {func(m *MergePlan, _ rows) { m.KeepLocal, m.LocalStart = true, 50 }, "0-3"},
		"close to expiry":       {func(m *MergePlan, _ rows) { m.Retention = 60 * time.Hour }, "3-6"},
		"a future timestamp":    {func(_ *MergePlan, r rows) { r[2].MaxTimestamp = Never }, "0-2 3-6"},
		"no timestamps":         {func(_ *MergePlan, r rows) { r[0].MaxTimestamp, r[1].MaxTimestamp = -1, -1 }, "0-2 3-6"},
		"late records":          {func(_ *MergePlan, r rows) { r[0].Generation, r[0].Size = 1, 1000 }, "1-3 3-6"},
		"too many offsets":      {func(_ *MergePlan, r rows) { r[5].End = 1 << 32 }, "0-3 3-5"},
		"an accepted loss": {func(_ *MergePlan, r rows) {
			r[0].MaxTimestamp, r[1].MaxTimestamp, r[1].Size = -1, -1, batch.HeaderSize
		}, "3-6"},
	} {
		plan := MergePlan{On: true, Span: week, Bytes: 1 << 20, Now: 72 * hour}
		segments := make(rows, 6) // three a day, of ten offsets each
		for i := range segments {
			base, at := tiers.Offset(10*i), int64(i)*8*hour
			segments[i] = tiers.RemoteSegment{
				Base: base, End: base + 10, Size: 100, MaxTimestamp: at, CreatedAt: time.UnixMilli(at),
			}
		}
		c.change(&plan, segments)
		var units []Unit
		for _, r := range segments {
			seg := Segment{Base: r.Base, End: r.End, Size: r.Size, MaxTimestamp: r.MaxTimestamp}
			units = append(units, Unit{seg, rows{r}, []remoteindex.Piece{{Segment: r, From: r.Base, End: r.End}}})
		}
		var runs []string
		for _, run := range plan.Runs(units) {
			runs = append(runs, fmt.Sprintf("%d-%d", run[0].Base/10, run[len(run)-1].End/10))
		}
		if got := strings.Join(runs, " "); got != c.want {
			t.Errorf("%s: merged the segments %q, want %q", name, got, c.want)
		}
	}
}
