package meter

const (
	// slack is the most that one charge prepays for instructions that a branch may skip. A larger
	// value makes modules smaller and faster, and fuel less exact.
	slack = 12
	// maxUnchecked is the longest path through a function without a check of the gauge. Checks at
	// entry and in loops are not enough: returning from a deep recursion passes neither.
	maxUnchecked = 512
)

// stretch is code that one charge, placed at its start, pays for.
type stretch struct {
	cost    int64
	prepaid int64 // for the stretches that were merged into this one
	parent  int   // the stretch that may pay instead, or noParent
}

// noParent marks a stretch that keeps its own charge and also checks the gauge.
const noParent = -1

// label is an open block, loop or if.
type label struct {
	stretch   int // the one that opened it
	unchecked int // longest unchecked path that branches to its end
	outermost int // lowest index of a label that a branch inside it targets; -1 for a return
}

// flow divides a function into stretches as its instructions are read.
//
// Charging a whole function or loop body at its start is cheap, but pays for every branch that is
// not taken. A Go function is one loop around a jump table, so each jump would cost as much as the
// whole function. A stretch therefore starts wherever execution may or may not continue: in an arm
// of an if, after a conditional branch, and after a block that a branch can leave.
//
// No instruction runs unpaid. It belongs to a stretch whose start lies on every path to it, within
// the same loop iteration, and the same holds between a stretch and its parent.
type flow struct {
	stretches []stretch
	here      int // index of the current stretch
	labels    []label
	unchecked int // longest path from a check to the current instruction
}

// start begins a stretch at the current instruction.
func (f *flow) start(parent int) {
	f.here = len(f.stretches)
	f.stretches = append(f.stretches, stretch{parent: parent})
	if parent == noParent {
		f.unchecked = 0
	}
}

// count adds an instruction to the current stretch.
func (f *flow) count() {
	f.stretches[f.here].cost++
	f.unchecked++
}

func (f *flow) enter() {
	f.labels = append(f.labels, label{stretch: f.here, unchecked: f.unchecked, outermost: len(f.labels)})
}

// branch records a branch to the label at the given depth. Any greater depth leaves the function.
func (f *flow) branch(depth uint32) {
	top := len(f.labels) - 1
	if top < 0 {
		return
	}
	target := int(max(int64(top)-int64(depth), -1))
	f.labels[top].outermost = min(f.labels[top].outermost, target)
	if target >= 0 {
		f.labels[target].unchecked = max(f.labels[target].unchecked, f.unchecked)
	}
}

// join continues at the end of an arm of the innermost label, and returns the stretch that opened it.
func (f *flow) join() int {
	l := &f.labels[len(f.labels)-1]
	f.unchecked = max(f.unchecked, l.unchecked)
	l.unchecked = f.unchecked
	return l.stretch
}

// leave closes the innermost label, and reports whether a branch can skip the code after it.
func (f *flow) leave() (skippable bool) {
	f.here = f.join()
	top := len(f.labels) - 1
	outermost := f.labels[top].outermost
	if f.labels = f.labels[:top]; top > 0 {
		f.labels[top-1].outermost = min(f.labels[top-1].outermost, outermost)
	}
	return outermost < top
}

// merge lets parents pay for short stretches, whose cost becomes 0.
func (f *flow) merge() {
	for i := len(f.stretches) - 1; i >= 0; i-- { // a parent precedes its children
		s := &f.stretches[i]
		s.cost += s.prepaid
		if s.parent != noParent && f.stretches[s.parent].prepaid+s.cost <= slack {
			f.stretches[s.parent].prepaid += s.cost
			s.cost = 0
		}
	}
}
