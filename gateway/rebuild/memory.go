package rebuild

import "runtime/debug"

const (
	// manySegments is the number of segments from which their metadata is most of the heap.
	manySegments = 200_000
	// rebuildGCPercent leaves a third of the live heap as headroom, where the default leaves all of it.
	rebuildGCPercent = 33
)

// limitGarbage makes a large rebuild collect garbage sooner. It holds the metadata of every segment
// while it decodes as many objects, and it runs before the node serves anything that would suffer.
func (r *run) limitGarbage() {
	if max(len(r.state.Segments), len(r.verified)) < manySegments || r.gcPercent > 0 {
		return
	}
	if r.gcPercent = debug.SetGCPercent(rebuildGCPercent); r.gcPercent < rebuildGCPercent {
		debug.SetGCPercent(r.gcPercent) // GOGC is already lower, or off
		r.gcPercent = 0
	}
}

func (r *run) restoreCollector() {
	if r.gcPercent > 0 {
		debug.SetGCPercent(r.gcPercent)
		r.gcPercent = 0
	}
}
