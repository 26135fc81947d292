package wal

import (
	"fmt"

	"github.com/strandline-io/strandline/tiers/internal/invariants"
)

// maxAssertedExtents keeps tests and benchmarks of large indexes from taking quadratic time.
const maxAssertedExtents = 2000

// assert checks the index in test builds.
func (x *index) assert() {
	if invariants.Enabled() && x.extents+len(x.logs)+len(x.objects) <= maxAssertedExtents {
		invariants.Must("the WAL", x.check())
	}
}

// check verifies that each log's extents cover its offsets (SEAL-W1), and the reference counts that decide
// when an object is deleted (SEAL-W3).
func (x *index) check() error {
	refs, extents := map[*object]int{}, 0
	for _, l := range x.logs {
		at, bytes := l.start, int64(0)
		for _, e := range l.extents {
			if e.base != at || e.next <= e.base {
				return fmt.Errorf("%s has the extent [%d,%d) after offset %d", l.place(), e.base, e.next, at)
			}
			if e.object != nil && x.objects[e.object.id] != e.object {
				return fmt.Errorf("offset %d of %s is in an object that was deleted", e.base, l.place())
			}
			at, bytes = e.next, bytes+e.size
			refs[e.object]++
		}
		if at != l.end || bytes != l.bytes {
			return fmt.Errorf("%s has %d bytes up to offset %d, but its extents have %d up to %d",
				l.place(), l.bytes, l.end, bytes, at)
		}
		extents += len(l.extents)
	}
	for _, o := range x.objects {
		if o.refs != refs[o] {
			return fmt.Errorf("an object counts %d extents, but has %d", o.refs, refs[o])
		}
	}
	if extents != x.extents {
		return fmt.Errorf("the index counts %d extents, but has %d", x.extents, extents)
	}
	return nil
}
