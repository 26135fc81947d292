// Uses ABI 1.2. It drops a record with two newer ones, blanks the values of listed keys, and on
// an uncompacted topic removes the headers with one-byte keys. It mishandles the keys "append"
// and "sum", and panics at the key "panic".
package main

import "policy/tlp"

type rewriter struct{}

var sum []byte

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
		switch string(b.Key(r)) {
		case "append":
			tlp.ReplaceValue(out, i, append(b.Value(r), '!'), 3)
		case "sum":
			sum = append(sum, b.Value(r)...)
			if b.Newer(r) == 0 {
				tlp.ReplaceValue(out, i, sum, 3)
				sum = nil
			}
		case "panic":
			panic("this message is much longer than the output buffer of a small batch")
		case "goroutine":
			go func() { panic("in a goroutine") }()
			select {}
		}
	}
	return nil
}
