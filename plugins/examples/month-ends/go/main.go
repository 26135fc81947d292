// This policy keeps the records of each month's last day (in UTC) for seven years, and all others
// for 30 days. It is meant for an uncompacted topic with retention.ms=-1.
package main

import (
	"time"

	"github.com/strandline-io/strandline/plugins/sdk/go/tlp"
)

// Indexes into "reasons" in policy.json.
const (
	ordinaryDay = 1
	oldMonthEnd = 2
)

type policy struct{}

func init() { tlp.Compaction(&policy{}) }

func main() {} // required by Go, never called

func (*policy) Valid() error { return nil }

func (*policy) Compact(b *tlp.Batch, out *tlp.Verdicts) error {
	now := time.UnixMilli(b.Now).UTC()
	monthAgo, sevenYearsAgo := now.AddDate(0, 0, -30), now.AddDate(-7, 0, 0)
	for i, r := range b.Records() {
		switch at := time.UnixMilli(r.Timestamp).UTC(); {
		case r.Timestamp < 0: // the record has no timestamp
		case at.Before(sevenYearsAgo):
			out.Drop(i, oldMonthEnd)
		case at.Before(monthAgo) && at.AddDate(0, 0, 1).Day() != 1:
			out.Drop(i, ordinaryDay)
		}
	}
	return nil
}
