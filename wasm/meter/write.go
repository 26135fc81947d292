package meter

import (
	"slices"
	"strings"
)

// The fuel cost of size-dependent instructions.
const (
	bytesShift = 4    // 16 bytes for a unit
	pageFuel   = 4096 // covers the allocation and first access of a page
	localsFuel = 4    // locals for a unit: each call has its own on the stack

	bodyBytesFuel = 128 // bytes of a function for a unit: its stack frame grows with its code
)

// write assembles the new body.
func (w *walker) write(decls []local, start int) []byte {
	if w.r.err != nil {
		return nil
	}
	if w.bulk {
		decls = append(decls, local{1, I32})
	}
	out := appendU32(make([]byte, 0, len(w.r.b)+40*(len(w.edits)+1)), uint32(len(decls)))
	for _, d := range decls {
		out = append(appendU32(out, d.n), byte(d.t))
	}
	w.flow.merge()
	at := start
	for _, e := range w.edits {
		out = append(out, w.r.b[at:e.at]...)
		at = e.next
		switch e.kind {
		case moveIndex:
			out = appendU32(out, w.moved(e.value))
		case chargeStretch:
			out = w.take(out, w.flow.stretches[e.value])
		case chargeBytes:
			out = w.takeTop(out, bytesShift, opI64ShrU)
		case chargePages:
			out = w.takeTop(out, pageFuel, opI64Mul)
		case chargeItems:
			out = w.takeTop(out, 1, opI64Mul)
		}
	}
	return append(out, w.r.b[at:]...)
}

// gauge appends an instruction on the gauge, which is the last global.
func (m *meter) gauge(out []byte, op byte) []byte {
	return appendU32(append(out, op), uint32(m.globals))
}

// take appends code that charges for a stretch.
func (m *meter) take(out []byte, s stretch) []byte {
	if s.cost == 0 && s.parent != noParent {
		return out
	}
	out = append(appendS64(append(m.gauge(out, opGlobalGet), opI64Const), s.cost), opI64Sub)
	if s.parent == noParent {
		return m.check(out)
	}
	return m.gauge(out, opGlobalSet)
}

// takeTop appends code that charges fuel in proportion to the i32 on top of the stack, and leaves
// that value in place.
func (w *walker) takeTop(out []byte, by int64, op byte) []byte {
	mine := uint32(w.locals)
	out = w.gauge(appendU32(append(out, opLocalTee), mine), opGlobalGet)
	out = append(appendU32(append(out, opLocalGet), mine), opI64ExtendU32)
	out = append(appendS64(append(out, opI64Const), by), op)
	return w.check(append(out, opI64Sub))
}

// check appends code that stores the top of the stack in the gauge, and calls the host if it is
// negative.
func (m *meter) check(out []byte) []byte {
	out = m.gauge(m.gauge(out, opGlobalSet), opGlobalGet)
	out = append(out, opI64Const, 0, opI64LtS, opIf, emptyBlock)
	out = appendU32(append(m.gauge(out, opGlobalGet), opCall), uint32(m.imported))
	return append(m.gauge(out, opGlobalSet), opEnd)
}

// longestName limits function names, which the engine copies several times for a stack trace.
const longestName = 256

// appendNames writes the function names for stack traces. It omits a malformed name section.
func (m *meter) appendNames(out []byte) []byte {
	const functionNames = 1
	for _, c := range m.out.Custom {
		if c.Name != "name" {
			continue
		}
		for r := (&reader{b: c.Data}); r.more(); {
			id := r.u8()
			names := &reader{b: r.take(int(r.u32()))}
			if id != functionNames || r.err != nil {
				continue
			}
			if list := m.functionNames(names); names.err == nil {
				section := append(appendBytes(nil, c.Name), functionNames)
				return appendBytes(append(out, secCustom), appendBytes(section, list))
			}
		}
		break
	}
	return out
}

func (m *meter) functionNames(r *reader) []byte {
	n := r.count("names", m.lim.Functions)
	out := appendU32(make([]byte, 0, len(r.b)+n), uint32(n))
	last := int64(-1)
	for range n {
		i := r.u32()
		if int64(i) <= last || int64(i) >= int64(len(m.funcs)) {
			r.fail("the function names in the name section are out of order")
		}
		last = int64(i)
		name := r.name()
		name = strings.ToValidUTF8(name[:min(len(name), longestName)], "")
		out = appendBytes(appendU32(out, m.moved(i)), name)
	}
	r.end()
	return out
}

// AppendCustom returns the module with one more custom section.
func AppendCustom(module []byte, name string, data []byte) []byte {
	section := append(appendBytes(nil, name), data...)
	return appendBytes(append(slices.Clip(module), secCustom), section)
}
