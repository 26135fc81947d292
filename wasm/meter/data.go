package meter

import (
	"cmp"
	"slices"
)

// maxDataGap is the longest run of zeros that joinData adds, which bounds the growth of a module.
const maxDataGap = 64

// joinData returns a valid data section with neighboring segments joined. Go's linker splits a module's data into
// tens of thousands of segments to omit zeros, and the engine evaluates each one's address for every instance.
//
// Memory starts as zeros, so neither the order of the segments nor a filled gap matters unless segments overlap. Such
// a section is returned unchanged. The module's code must not refer to segments by index.
func joinData(section []byte) []byte {
	type segment struct {
		at      int64
		content []byte
	}
	var all, joined []segment
	r := &reader{b: section}
	for range r.u32() {
		if r.u32() != 0 || r.u8() != opI32Const {
			return section
		}
		at := r.signed(32)
		if r.u8() != opEnd {
			return section
		}
		all = append(all, segment{at, r.take(int(r.u32()))})
	}
	// The linker does not write its sections in the order of their addresses.
	slices.SortStableFunc(all, func(a, b segment) int { return cmp.Compare(a.at, b.at) })
	var end int64
	for _, s := range all {
		if s.at < end {
			return section
		}
		if len(joined) == 0 || s.at-end > maxDataGap {
			joined, end = append(joined, segment{at: s.at}), s.at
		}
		last := &joined[len(joined)-1]
		last.content = append(append(last.content, make([]byte, s.at-end)...), s.content...)
		end = last.at + int64(len(last.content))
	}
	out := appendU32(nil, uint32(len(joined)))
	for _, s := range joined {
		out = appendS64(append(out, 0, opI32Const), s.at)
		out = appendBytes(append(out, opEnd), s.content)
	}
	return out
}
