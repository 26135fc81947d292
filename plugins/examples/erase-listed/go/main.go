// This policy erases every record whose key is in the data set, such as a list of 50,000 customers.
package main

import "github.com/strandline-io/strandline/plugins/sdk/go/tlp"

const listed = 1 // an index into "reasons" in policy.json

type policy struct{}

func init() { tlp.Compaction(&policy{}) }

func main() {} // required by Go, never called

func (*policy) Valid() error { return nil }

func (*policy) Compact(b *tlp.Batch, out *tlp.Verdicts) error {
	for i, r := range b.Records() {
		if tlp.InDataSet(b.Key(r)) {
			out.Drop(i, listed)
		}
	}
	return nil
}
