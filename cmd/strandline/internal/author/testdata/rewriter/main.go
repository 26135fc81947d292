// Uses ABI 1.2. It drops a record with two newer ones, blanks the values of listed keys, and on
// an uncompacted topic removes the headers with one-byte keys. It mishandles the key "append".
package main

import "policy/tlp"

type rewriter struct{}

func init() { tlp.Compaction(&rewriter{}) }

func main() {}

func (*rewriter) Valid() error { return nil }

func (*rewriter) Compact(b *tlp.Batch, out *tlp.Verdicts) error {
	for i, r := range b.Records() {
		tlp.Count(0, 1)
		if b.Newer(r) >= 2 {
			out.Drop(i, 1)
			continue
		}
		if b.Flags&tlp.Uncompacted != 0 {
			var kept []tlp.Header
			for key, value := range b.Headers(r) {
				if len(key) != 1 {
					kept = append(kept, tlp.Header{Key: key, Value: value})
				}
			}
			tlp.ReplaceHeaders(out, i, kept, 2)
		}
		if !r.Has(tlp.Tombstone) && tlp.InDataSet(b.Key(r)) {
			tlp.ReplaceValue(out, i, []byte("gone"), 3)
		}
		if string(b.Key(r)) == "append" {
			tlp.ReplaceValue(out, i, append(b.Value(r), '!'), 3)
		}
	}
	return nil
}
