// This policy keeps the latest record of each key, unless its value is a JSON object with
// "deleted": true.
package main

import (
	"encoding/json"

	"github.com/strandline-io/strandline/plugins/sdk/go/tlp"
)

const deleted = 1 // an index into "reasons" in policy.json

type policy struct{}

func init() { tlp.Compaction(&policy{}) }

func main() {} // required by Go, never called

func (*policy) Valid() error { return nil }

func (*policy) Compact(b *tlp.Batch, out *tlp.Verdicts) error {
	for i, r := range b.Records() {
		if !r.Has(tlp.ValueCut) && isDeleted(b.Value(r)) {
			out.Drop(i, deleted)
		}
	}
	return nil
}

// isDeleted is false for invalid JSON, because an error would stop the partition's compaction. It
// decodes into a map, because a struct field would also match "Deleted".
func isDeleted(value []byte) bool {
	var fields map[string]json.RawMessage
	return json.Unmarshal(value, &fields) == nil && string(fields["deleted"]) == "true"
}
