package meter

import "math"

// walker parses a function body and collects the edits to make.
type walker struct {
	*meter
	r      *reader
	locals int
	blocks int
	bulk   bool // bulk instructions need a scratch local

	flow  flow
	edits []edit // by position
}

// edit replaces the bytes in [at, next).
type edit struct {
	at, next int
	kind     editKind
	value    uint32 // a function index or the index of a stretch
}

type editKind uint8

const (
	moveIndex     editKind = iota // the index of a function
	chargeStretch                 // the start of a stretch
	chargeBytes                   // a bulk instruction on n bytes
	chargePages                   // memory.grow by n pages
	chargeItems                   // a bulk instruction on n table entries
)

// rewrite reads the body and returns the new one.
func (w *walker) rewrite(t FuncType) []byte {
	decls := w.declarations(len(t.Params))
	start := w.r.at
	w.stretch(start, noParent)
	w.chargeFrame(w.locals/localsFuel + len(w.r.b)/bodyBytesFuel)
	for w.r.more() {
		at := w.r.at
		if w.flow.unchecked >= maxUnchecked {
			w.stretch(at, noParent)
		}
		op := w.r.u8()
		if op == opEnd && len(w.flow.labels) == 0 {
			w.flow.count()
			w.r.end()
			w.bound()
			return w.write(decls, start)
		}
		w.instruction(op, at)
	}
	w.r.fail("the function body has no end")
	return nil
}

// instruction reads the rest of an instruction, counts it and follows its control flow.
func (w *walker) instruction(op byte, at int) {
	f := &w.flow
	if op != opBlock && op != opEnd { // a block generates no code, and an end is paid where it leads
		f.count()
	}
	switch op {
	case opBlock, opLoop, opIf:
		w.open(op)
	case opElse:
		if len(f.labels) > 0 { // otherwise the engine rejects it
			w.stretch(w.r.at, f.join())
		}
	case opEnd:
		if f.leave() {
			w.stretch(w.r.at, f.here)
		}
		f.count()
	case opBrIf:
		f.branch(w.r.u32())
		w.stretch(w.r.at, f.here)
	case opBr:
		f.branch(w.r.u32())
		f.unchecked = 0
	case opBrTable:
		for range w.r.count("targets in a br_table instruction", w.lim.BranchTargets) + 1 {
			f.branch(w.r.u32())
		}
		f.unchecked = 0
	case opReturn:
		f.branch(math.MaxUint32)
		f.unchecked = 0
	default:
		w.immediates(op, at)
	}
}

// stretch starts a stretch at a position in the body.
func (w *walker) stretch(at, parent int) {
	w.flow.start(parent)
	w.edits = append(w.edits, edit{at, at, chargeStretch, uint32(w.flow.here)})
}

// chargeFrame adds to the cost of entering the function. It must grow with the stack frame, which
// has room for the values of all branches, so that the stack grows little between two checks.
func (w *walker) chargeFrame(cost int) { w.flow.stretches[0].cost += int64(cost) }

// chargeResults accounts for a call's results in the frame, unless t is an undefined type.
func (w *walker) chargeResults(t uint32) {
	if int(t) < len(w.types) {
		w.chargeFrame(len(w.types[t].Results) / localsFuel)
	}
}

// local is a group of locals of one type.
type local struct {
	n uint32
	t ValueType
}

func (w *walker) declarations(params int) []local {
	decls := make([]local, w.r.count("local variable declarations", w.lim.BodyBytes))
	w.locals = params
	for i := range decls {
		decls[i] = local{w.r.u32(), w.r.valueType()}
		if int64(decls[i].n) > int64(w.lim.Locals-w.locals) {
			w.r.fail("a function has more than %d local variables", w.lim.Locals)
			return nil
		}
		w.locals += int(decls[i].n)
	}
	return decls
}

func (w *walker) open(op byte) {
	if c := w.r.signed(33); c >= int64(len(w.types)) || c < 0 && !shortType(c) {
		w.r.fail("invalid block type %d", c)
	}
	if w.flow.enter(); len(w.flow.labels) > w.lim.Depth {
		w.r.fail("blocks are nested %d deep: at most %d are allowed", len(w.flow.labels), w.lim.Depth)
	}
	w.block()
	switch op {
	case opLoop:
		w.block()
		w.stretch(w.r.at, noParent)
	case opIf:
		w.stretch(w.r.at, w.flow.here)
	}
}

// shortType reports whether the block type c is a one-byte type with at most one result.
func shortType(c int64) bool {
	t := ValueType(c & 0x7f)
	return c >= -0x40 && (t == emptyBlock || t >= V128 && t <= I32 || t == FuncRef || t == ExternRef)
}

// block counts an original or inserted block.
func (w *walker) block() {
	if w.blocks++; w.blocks > w.lim.Blocks {
		w.r.fail("a function has more than %d blocks", w.lim.Blocks)
	}
}

// bound limits the compiler's state, which grows with locals times blocks.
func (w *walker) bound() {
	p := w.locals * w.blocks
	if p > w.lim.Product {
		w.r.fail("a function is too complex to compile: %d locals times %d blocks exceeds the limit of %d", w.locals, w.blocks, w.lim.Product)
	}
	if w.product += p; w.product > w.lim.ProductSum {
		w.r.fail("the module is too complex to compile: locals times blocks, summed over all functions, exceeds the limit of %d", w.lim.ProductSum)
	}
}

// call records a function index to relocate.
func (w *walker) call() uint32 {
	at := w.r.at
	i := w.function(w.r)
	w.edits = append(w.edits, edit{at: at, next: w.r.at, kind: moveIndex, value: i})
	return i
}

// charge records an instruction whose cost depends on its top operand.
func (w *walker) charge(at int, kind editKind) {
	w.bulk = true
	w.edits = append(w.edits, edit{at, at, kind, 0})
	w.block()
}

// immediates reads the immediate operands of an instruction.
func (w *walker) immediates(op byte, at int) {
	r := w.r
	switch {
	case op <= opNop, op == opDrop, op == opSelect, op == opRefIsNull, op >= opFirstNumeric && op <= opLastNumeric:
	case op == opCall:
		if i := w.call(); r.err == nil {
			w.chargeResults(w.funcs[i])
		}
	case op == opRefFunc:
		if i := w.call(); int64(i) == w.starts && !w.referred {
			r.fail("reference to undeclared function %d", i)
		}
	case op == opTableGet, op == opTableSet:
		r.u32()
	case op >= opFirstMemory && op <= opLastMemory:
		w.address()
	case op == opLocalGet, op == opLocalSet, op == opLocalTee:
		if i := r.u32(); int64(i) >= int64(w.locals) {
			r.fail("the module references undefined local %d", i)
		}
	case op == opGlobalGet, op == opGlobalSet:
		w.global(r)
	case op == opI32Const:
		r.signed(32)
	case op == opI64Const:
		r.signed(64)
	case op == opF32Const:
		r.take(4)
	case op == opF64Const:
		r.take(8)
	default:
		w.rare(op, at)
	}
}

func (w *walker) rare(op byte, at int) {
	r := w.r
	switch op {
	case opCallIndirect:
		w.chargeResults(w.typeIndex(r))
		r.u32()
	case opSelectTyped:
		r.valueTypes("types in a select instruction", 1)
	case opMemorySize:
		w.zero()
	case opMemoryGrow:
		w.zero()
		w.charge(at, chargePages)
	case opRefNull:
		r.refType()
	case opMisc:
		w.misc(at)
	case opVector:
		w.vector()
	default:
		r.fail("WebAssembly instruction 0x%02x is not allowed", op)
	}
}

// zero reads a memory index, which must be 0.
func (w *walker) zero() {
	if w.r.u8() != 0 {
		w.r.fail("a second memory is not allowed")
	}
}

// address reads alignment and offset of a load or store.
func (w *walker) address() {
	if align := w.r.u32(); align > 4 {
		w.r.fail("a memory instruction has the invalid alignment exponent %d", align)
	}
	w.r.u32()
}

func (w *walker) misc(at int) {
	r := w.r
	switch op := r.u32(); op {
	case miscMemoryInit:
		r.u32()
		w.zero()
		w.charge(at, chargeBytes)
	case miscMemoryCopy:
		w.zero()
		w.zero()
		w.charge(at, chargeBytes)
	case miscMemoryFill:
		w.zero()
		w.charge(at, chargeBytes)
	case miscDataDrop, miscElemDrop, miscTableSize:
		r.u32()
	case miscTableInit, miscTableCopy:
		r.u32()
		r.u32()
		w.charge(at, chargeItems)
	case miscTableFill:
		r.u32()
		w.charge(at, chargeItems)
	case miscTableGrow:
		r.fail("table.grow is not allowed, because the memory limit does not cover tables")
	default:
		if op > miscLastTrunc {
			r.fail("WebAssembly instruction 0xfc %d is not allowed", op)
		}
	}
}

func (w *walker) vector() {
	r := w.r
	switch op := r.vector(); {
	case op <= vecLastLoad, op == vecLoad32Zero, op == vecLoad64Zero:
		w.address()
	case op == vecConst, op == vecShuffle:
		r.take(16)
	case op >= vecFirstLane && op <= vecLastLane:
		r.u8()
	case op >= vecFirstLoadLane && op <= vecLastLoadLane:
		w.address()
		r.u8()
	case op > vecLast:
		r.fail("vector instruction %d is not allowed, because its result depends on the machine", op)
	}
}
