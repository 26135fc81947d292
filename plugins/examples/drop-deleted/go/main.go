// This policy keeps the latest record of each key, unless the field "deleted" of its value is true.
// The node decodes the value, so the policy works for JSON, Avro and Protobuf.
package main

import "github.com/strandline-io/strandline/plugins/sdk/go/tlp"

const (
	deletedField = 0 // an index into "fields" in policy.json
	deleted      = 1 // an index into "reasons"
)

type policy struct{}

func init() { tlp.Compaction(&policy{}) }

func main() {} // required by Go, never called

func (*policy) Valid() error { return nil }

func (*policy) Compact(b *tlp.Batch, out *tlp.Verdicts) error {
	for i, r := range b.Records() {
		if yes, _ := b.Field(r, deletedField).Bool(); yes {
			out.Drop(i, deleted)
		}
	}
	return nil
}
