package dataset

import "encoding/binary"

// Values yields the value of each key, in no particular order. The caller must not change them.
func (v Valued) Values(yield func([]byte) bool) {
	ends, values := v.values[:v.Len()*endSize], v.values[v.Len()*endSize:]
	for from := uint32(0); len(ends) > 0; ends = ends[endSize:] {
		end := binary.BigEndian.Uint32(ends)
		if !yield(values[from:end:end]) {
			return
		}
		from = end
	}
}
