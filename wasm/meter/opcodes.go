package meter

// The opcodes that the meter distinguishes.
const (
	opUnreachable  = 0x00
	opNop          = 0x01
	opBlock        = 0x02
	opLoop         = 0x03
	opIf           = 0x04
	opElse         = 0x05
	opEnd          = 0x0b
	opBr           = 0x0c
	opBrIf         = 0x0d
	opBrTable      = 0x0e
	opReturn       = 0x0f
	opCall         = 0x10
	opCallIndirect = 0x11
	opDrop         = 0x1a
	opSelect       = 0x1b
	opSelectTyped  = 0x1c
	opLocalGet     = 0x20
	opLocalSet     = 0x21
	opLocalTee     = 0x22
	opGlobalGet    = 0x23
	opGlobalSet    = 0x24
	opTableGet     = 0x25
	opTableSet     = 0x26
	opFirstMemory  = 0x28 // loads and stores
	opLastMemory   = 0x3e
	opMemorySize   = 0x3f
	opMemoryGrow   = 0x40
	opI32Const     = 0x41
	opI64Const     = 0x42
	opF32Const     = 0x43
	opF64Const     = 0x44
	opFirstNumeric = 0x45 // they have no immediates
	opLastNumeric  = 0xc4
	opRefNull      = 0xd0
	opRefIsNull    = 0xd1
	opRefFunc      = 0xd2
	opMisc         = 0xfc // another number follows
	opVector       = 0xfd // another number follows

	opI64LtS       = 0x53
	opI64Sub       = 0x7d
	opI64Mul       = 0x7e
	opI64ShrU      = 0x88
	opI64ExtendU32 = 0xad

	emptyBlock = 0x40
)

// The opcodes after opMisc.
const (
	miscLastTrunc  = 7
	miscMemoryInit = 8
	miscDataDrop   = 9
	miscMemoryCopy = 10
	miscMemoryFill = 11
	miscTableInit  = 12
	miscElemDrop   = 13
	miscTableCopy  = 14
	miscTableGrow  = 15
	miscTableSize  = 16
	miscTableFill  = 17
)

// The opcodes after opVector.
const (
	vecLastLoad      = 11 // loads and a store
	vecConst         = 12
	vecShuffle       = 13
	vecFirstLane     = 21 // they name a lane
	vecLastLane      = 34
	vecFirstLoadLane = 84
	vecLastLoadLane  = 91
	vecLoad32Zero    = 92
	vecLoad64Zero    = 93
	vecLast          = 255 // higher opcodes are relaxed SIMD, which is not deterministic
)

// constant copies a constant expression.
func (m *meter) constant(r *reader, out []byte) []byte {
	for r.more() {
		at := r.at
		switch op := r.u8(); op {
		case opEnd:
			return append(out, opEnd)
		case opI32Const:
			r.signed(32)
		case opI64Const:
			r.signed(64)
		case opF32Const:
			r.take(4)
		case opF64Const:
			r.take(8)
		case opGlobalGet:
			m.global(r)
		case opRefNull:
			r.refType()
		case opRefFunc:
			out = appendU32(append(out, opRefFunc), m.moved(m.refer(r)))
			continue
		case opVector:
			if r.vector() != vecConst {
				r.fail("a vector instruction other than v128.const is not allowed in a constant expression")
			}
			r.take(16)
		default:
			r.fail("instruction 0x%02x is not allowed in a constant expression", op)
		}
		out = append(out, r.b[at:r.at]...)
	}
	r.fail("unterminated constant expression")
	return out
}
