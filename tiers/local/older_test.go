package local

import (
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// TestTrimmedFutureIsReadPastOnce: the newest record of a segment is below the log start, so the
// time index does not describe the later records. Only the first lookup scans them, and records
// appended afterwards are still found.
func TestTrimmedFutureIsReadPastOnce(t *testing.T) {
	for _, closed := range []bool{true, false} {
		faulty := fsys.NewFaulty(mem.New())
		n := newNode(t, faulty)
		l := n.open()
		put1 := func(ts int64) {
			b, err := plain(1).Build([]batch.Record{{Timestamp: ts, Value: make([]byte, 2000)}})
			must(t, err)
			batch.Stamp(b, l.LogEnd(), 1)
			must(t, put(l, b))
		}
		for i := range int64(300) {
			ts := i
			if i == 3 {
				ts = 1 << 40
			}
			put1(ts)
		}
		if closed {
			must(t, l.Roll())
		}
		read := func(ts int64) (o tiers.Offset, bytes int) {
			t.Helper()
			before := len(faulty.Ops(fsys.OpRead))
			s := l.Snapshot()
			defer s.Release()
			o, _, ok, err := s.FindTime(ts, 10, l.LogEnd())
			must(t, err)
			if !ok {
				o = tiers.NoOffset
			}
			for _, op := range faulty.Ops(fsys.OpRead)[before:] {
				if strings.HasSuffix(op.Name, logSuffix) {
					bytes += op.Len
				}
			}
			return o, bytes
		}
		if o, bytes := read(1000); o != tiers.NoOffset || bytes < 280*2000 {
			t.Errorf("closed %v: offset %d, %d bytes were read", closed, o, bytes)
		}
		for _, ts := range []int64{1000, 5000, 300, 1 << 39} {
			if o, bytes := read(ts); o != tiers.NoOffset || bytes > 4*hopWindow {
				t.Errorf("closed %v, time %d: offset %d, %d bytes were read again", closed, ts, o, bytes)
			}
		}
		if o, _ := read(250); o != 250 {
			t.Errorf("closed %v: an older one is at %d", closed, o)
		}
		put1(5000)
		if o, _ := read(4000); o != 300 {
			t.Errorf("closed %v: a later one is at %d", closed, o)
		}
		n.close()
	}
}
