// This policy masks the email addresses in the values of a topic.
package main

import (
	"regexp"

	"github.com/strandline-io/strandline/plugins/sdk/go/tlp"
)

const masked = 1 // an index into "reasons" in policy.json

type policy struct{}

func init() { tlp.Compaction(&policy{}) }

func main() {} // required by Go, never called

func (*policy) Valid() error { return nil }

var email = regexp.MustCompile(`[\w.+-]+@[\w.-]+`)

func (*policy) Compact(b *tlp.Batch, out *tlp.Verdicts) error {
	for i, r := range b.Records() {
		if value := b.Value(r); !r.Has(tlp.ValueCut) && email.Match(value) {
			tlp.ReplaceValue(out, i, email.ReplaceAll(value, []byte("***")), masked)
		}
	}
	return nil
}
