// The module of BenchmarkModuleFields. It drops a tenth of the records if its field is a number, and
// redacts the field if it is a string.
package main

import "github.com/strandline-io/strandline/plugins/sdk/go/tlp"

type policy struct{}

func init() { tlp.Compaction(&policy{}) }

func main() {}

func (*policy) Valid() error { return nil }

func (*policy) Compact(b *tlp.Batch, out *tlp.Verdicts) error {
	for i, r := range b.Records() {
		if f := b.Field(r, 0); f.Kind == tlp.FieldString {
			tlp.RedactField(out, i, 0, 0)
		} else if id, _ := f.Int(); id%10 == 5 {
			out.Drop(i, 0)
		}
	}
	return nil
}
