package meter

import (
	"fmt"
	"unicode/utf8"
)

// reader parses bytes sequentially. After the first error, which stays in err, reads return zeros
// and more returns false.
type reader struct {
	b   []byte
	at  int
	err error
}

func (r *reader) fail(format string, args ...any) {
	if r.err == nil {
		r.err = fmt.Errorf(format, args...)
	}
	r.at = len(r.b)
}

func (r *reader) more() bool { return r.err == nil && r.at < len(r.b) }

func (r *reader) u8() byte {
	if r.at >= len(r.b) {
		r.fail("unexpected end of the module's data")
		return 0
	}
	r.at++
	return r.b[r.at-1]
}

func (r *reader) take(n int) []byte {
	if n < 0 || n > len(r.b)-r.at {
		r.fail("unexpected end of the module's data")
		return nil
	}
	r.at += n
	return r.b[r.at-n : r.at]
}

// u32 reads an unsigned LEB128 of at most 32 bits.
func (r *reader) u32() uint32 {
	var v uint64
	for shift := 0; shift < 35; shift += 7 {
		c := r.u8()
		v |= uint64(c&0x7f) << shift
		if c < 0x80 {
			if v > 1<<32-1 {
				break
			}
			return uint32(v)
		}
	}
	r.fail("the module has an integer of more than 32 bits")
	return 0
}

// vector reads a vector opcode. The engine examines only the first byte, and treats the second byte
// of opcodes from 128 on, which is 1, as a nop. It would parse a non-minimal encoding differently.
func (r *reader) vector() uint32 {
	at := r.at
	op := r.u32()
	if n := r.at - at; r.err == nil && n > 1 && (n > 2 || op < 0x80) {
		r.fail("vector instruction %d has a non-minimal encoding", op)
	}
	return op
}

// signed reads a signed LEB128 of the given maximum width.
func (r *reader) signed(bits int) int64 {
	var v int64
	for shift := 0; shift < bits; shift += 7 {
		c := r.u8()
		v |= int64(c&0x7f) << shift
		if c < 0x80 {
			if rest := 64 - shift - 7; rest > 0 {
				v = v << rest >> rest
			}
			if bits < 64 && v>>(bits-1) != v>>63 {
				break
			}
			return v
		}
	}
	r.fail("the module has an integer of more than %d bits", bits)
	return 0
}

// count reads the length of a vector. It rejects a length above the remaining bytes before the
// caller allocates.
func (r *reader) count(what string, limit int) int {
	n := int(r.u32())
	switch {
	case n > limit:
		r.fail("the module declares %d %s: at most %d are allowed", n, what, limit)
		return 0
	case n > len(r.b)-r.at:
		r.fail("the module declares %d %s, but only %d bytes remain", n, what, len(r.b)-r.at)
		return 0
	}
	return n
}

func (r *reader) name() string {
	b := r.take(int(r.u32()))
	if !utf8.Valid(b) {
		r.fail("the module has a name that is not UTF-8")
	}
	return string(b)
}

// end fails if bytes remain.
func (r *reader) end() {
	if r.err == nil && r.at != len(r.b) {
		r.fail("%d unexpected trailing bytes", len(r.b)-r.at)
	}
}

// appendU32 appends an unsigned LEB128.
func appendU32(out []byte, v uint32) []byte {
	for ; v >= 0x80; v >>= 7 {
		out = append(out, byte(v)|0x80)
	}
	return append(out, byte(v))
}

// appendS64 appends a signed LEB128.
func appendS64(out []byte, v int64) []byte {
	for ; v >= 0x40 || v < -0x40; v >>= 7 {
		out = append(out, byte(v)|0x80)
	}
	return append(out, byte(v)&0x7f)
}

// appendBytes appends b with a length prefix.
func appendBytes[T string | []byte](out []byte, b T) []byte {
	return append(appendU32(out, uint32(len(b))), b...)
}
