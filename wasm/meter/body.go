package meter

// walker parses a function body and collects the edits to make.
type walker struct {
	*meter
	r      *reader
	locals int
	blocks int
	bulk   bool // bulk instructions need a scratch local

	costs []int64 // of the code outside loops, then of each loop without its nested loops
	here  int     // the current index into costs
	outer []int   // the index to restore at the end of each open block
	edits []edit  // by position
}

// edit replaces the bytes in [at, next).
type edit struct {
	at, next int
	kind     editKind
	value    uint32 // a function index or an index into costs
}

type editKind uint8

const (
	moveIndex   editKind = iota // the index of a function
	chargeLoop                  // each loop iteration
	chargeBytes                 // a bulk instruction on n bytes
	chargePages                 // memory.grow by n pages
	chargeItems                 // a bulk instruction on n table entries
)

// rewrite reads the body and returns the new one.
func (w *walker) rewrite(t FuncType) []byte {
	decls := w.declarations(len(t.Params))
	start := w.r.at
	w.costs = []int64{int64(w.locals / localsFuel)}
	for w.r.more() {
		at := w.r.at
		op := w.r.u8()
		w.costs[w.here]++
		switch op {
		case opBlock, opLoop, opIf:
			w.open(op)
		case opEnd:
			if len(w.outer) == 0 {
				w.r.end()
				w.bound()
				return w.write(decls, start)
			}
			w.here = w.outer[len(w.outer)-1]
			w.outer = w.outer[:len(w.outer)-1]
		default:
			w.immediates(op, at)
		}
	}
	w.r.fail("the function body has no end")
	return nil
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
	w.outer = append(w.outer, w.here)
	if len(w.outer) > w.lim.Depth {
		w.r.fail("blocks are nested %d deep: at most %d are allowed", len(w.outer), w.lim.Depth)
	}
	w.block()
	if op == opLoop {
		w.here = len(w.costs)
		w.costs = append(w.costs, 0)
		w.edit(w.r.at, chargeLoop, uint32(w.here))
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

func (w *walker) edit(at int, kind editKind, value uint32) {
	w.edits = append(w.edits, edit{at, at, kind, value})
	if kind != moveIndex {
		w.block()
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
	w.edit(at, kind, 0)
}

// immediates reads the immediate operands of an instruction.
func (w *walker) immediates(op byte, at int) {
	r := w.r
	switch {
	case op <= opNop, op == opElse, op == opReturn, op == opDrop, op == opSelect, op == opRefIsNull, op >= opFirstNumeric && op <= opLastNumeric:
	case op == opCall:
		w.call()
	case op == opRefFunc:
		if i := w.call(); int64(i) == w.starts && !w.referred {
			r.fail("reference to undeclared function %d", i)
		}
	case op == opBr, op == opBrIf, op == opTableGet, op == opTableSet:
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
	case opBrTable:
		n := r.count("targets in a br_table instruction", w.lim.BranchTargets)
		for range n + 1 {
			r.u32()
		}
		w.costs[w.here] += int64(n / 8)
	case opCallIndirect:
		w.typeIndex(r)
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
