package remote_test

import (
	"errors"
	"io"
	"testing"

	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// TestReadVerified: corruption in transit is read again, corruption in the bucket is reported as
// damage, and anything else is a retriable error.
func TestReadVerified(t *testing.T) {
	flip := func(at int64, times int) memory.Fault {
		return memory.Fault{Ops: memory.OpRead, Flip: true, FlipAt: at, Times: times}
	}
	for name, c := range map[string]struct {
		faults  []memory.Fault
		stored  string
		damaged bool
		err     error
		reads   int
	}{
		"valid":     {stored: "valid", reads: 1},
		"one flip":  {stored: "valid", faults: []memory.Fault{flip(2, 1)}, reads: 2},
		"two flips": {stored: "valid", faults: []memory.Fault{flip(2, 1), flip(3, 1)}, reads: 3},
		"one cut":   {stored: "valid", faults: []memory.Fault{{Ops: memory.OpRead, Cut: true, CutAfter: 2, Err: remote.ErrChecksum}}, reads: 2},
		"rotten":    {stored: "s0und", damaged: true, reads: 2},
		"missing":   {damaged: true, reads: 1},
		"too large": {stored: "valid and more", damaged: true, reads: 1},
		"never the same": {
			stored: "valid", err: remote.ErrUnavailable, reads: 3,
			faults: []memory.Fault{flip(0, 1), flip(1, 1), flip(2, 1)},
		},
		"always cut, and no error": {
			stored: "valid", err: remote.ErrUnavailable, reads: 3,
			faults: []memory.Fault{{Ops: memory.OpRead, Cut: true, CutAfter: 2, Err: io.EOF, Sticky: true}},
		},
		"unavailable": {stored: "valid", faults: []memory.Fault{{Ops: memory.OpRead, Err: remote.ErrThrottled}}, err: remote.ErrThrottled, reads: 1},
	} {
		t.Run(name, func(t *testing.T) {
			b := memory.New()
			if c.stored != "" {
				if _, err := b.Put(t.Context(), "cluster/x", remote.BytesBody([]byte(c.stored)), remote.PutOptions{}); err != nil {
					t.Fatal(err)
				}
			}
			for _, f := range c.faults {
				b.Add(f)
			}
			got := ""
			o, damage, err := remote.ReadSound(t.Context(), b, "cluster/x", 8, func(raw []byte) error {
				if string(raw) != "valid" {
					return errors.New("it does not decode")
				}
				got = string(raw)
				return nil
			})
			if !errors.Is(err, c.err) || (damage != nil) != c.damaged || (got == "valid") != (c.err == nil && !c.damaged) {
				t.Errorf("%q, damage %v, error %v", got, damage, err)
			}
			if got != "" && (o.Key != "cluster/x" || o.Size != int64(len(got)) || o.ETag == "") {
				t.Errorf("%+v", o)
			}
			if n := len(b.Calls(memory.OpRead, "cluster/x")); n != c.reads {
				t.Errorf("%d reads, want %d", n, c.reads)
			}
		})
	}
}
