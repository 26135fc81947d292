// This policy drops each record after the number of days that its tenant has in the data set, which may
// be a table of 100,000 tenants. A record stays if its tenant is missing from the value or from the table.
package main

import (
	"fmt"
	"strconv"

	"github.com/strandline-io/strandline/plugins/sdk/go/tlp"
)

const (
	tenantField   = 0 // an index into "fields" in policy.json
	expired       = 1 // an index into "reasons"
	unknownTenant = 0 // an index into "metrics"

	day = 86_400_000 // milliseconds
)

type policy struct{}

func init() { tlp.Compaction(&policy{}) }

func main() {} // required by Go, never called

func (*policy) Valid() error { return nil }

func (*policy) Compact(b *tlp.Batch, out *tlp.Verdicts) error {
	until := int64(tlp.Forever)
	for i, r := range b.Records() {
		tenant, ok := b.Field(r, tenantField).Key()
		if !ok || r.Timestamp < 0 {
			continue
		}
		text, ok := tlp.Lookup(tenant)
		if !ok {
			tlp.Count(unknownTenant, 1)
			continue
		}
		days, err := strconv.ParseUint(text, 10, 32)
		if err != nil { // the pass fails and changes nothing
			return fmt.Errorf("the data set has %q for a tenant, which is not a number of days", text)
		}
		if b.Now-r.Timestamp > int64(days)*day {
			out.Drop(i, expired)
		} else {
			until = min(until, r.Timestamp+int64(days)*day)
		}
	}
	tlp.ValidUntil(until) // passes need not read these records again before the first one expires
	return nil
}
