// Uses ABI 1.3. It drops a record with two newer ones, blanks the values of listed keys, and on
// an uncompacted topic removes the headers with one-byte keys. It mishandles the keys "append"
// and "sum", and panics at the key "panic".
package main

import "github.com/strandline-io/strandline/plugins/sdk/go/tlp"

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
		case "fields":
			editFields(b, r, out, i)
		case "panic":
			panic("this message is much longer than the output buffer of a small batch")
		case "goroutine":
			go func() { panic("in a goroutine") }()
			select {}
		}
	}
	return nil
}

// editFields copies the elements of field 0 to the fields from 4 on. If the data set has a value for the
// key in field 1, it sets field 2 to that, and otherwise redacts it. It removes field 3.
func editFields(b *tlp.Batch, r *tlp.Record, out *tlp.Verdicts, i int) {
	to := 4
	for f := range b.Field(r, 0).Elements() {
		var value any
		switch f.Kind {
		case tlp.FieldBool:
			value, _ = f.Bool()
		case tlp.FieldInt:
			value, _ = f.Int()
		case tlp.FieldUint:
			value, _ = f.Uint()
		case tlp.FieldFloat:
			value, _ = f.Float()
		case tlp.FieldString:
			value, _ = f.Text()
		case tlp.FieldBytes:
			value, _ = f.Bytes()
		}
		tlp.SetField(out, i, to, value, 4)
		to++
	}
	key, _ := b.Field(r, 1).Key()
	if value, ok := tlp.Lookup(key); ok {
		tlp.SetField(out, i, 2, value, 4)
	} else {
		tlp.RedactField(out, i, 2, 4)
	}
	tlp.RemoveField(out, i, 3, 4)
}
