// This policy keeps each account's last record of every month (in UTC) for seven years, and all others
// for 30 days. The account is the key, as "thin" in policy.json declares, and records without a key stay for
// seven years. The policy is meant for an uncompacted topic with retention.ms=-1.
package main

import (
	"time"

	"github.com/strandline-io/strandline/plugins/sdk/go/tlp"
)

// Indexes into "reasons" in policy.json.
const (
	notMonthEnd = 1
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
		case at.Before(monthAgo) && r.Has(tlp.NotLast):
			out.Drop(i, notMonthEnd)
		}
	}
	return nil
}
