package meter

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Names that the host uses. A module whose own names start with Reserved is rejected.
const (
	Reserved = "__tl"
	Tick     = "tick"       // imported from Reserved; takes the gauge's value and returns its new value
	Gauge    = "__tl_fuel"  // exported global, an i64
	Start    = "__tl_start" // the module's start function, exported for the host to call
)

// ValueType is the binary encoding of a WebAssembly value type.
type ValueType byte

// The value types.
const (
	I32       ValueType = 0x7f
	I64       ValueType = 0x7e
	F32       ValueType = 0x7d
	F64       ValueType = 0x7c
	V128      ValueType = 0x7b
	FuncRef   ValueType = 0x70
	ExternRef ValueType = 0x6f
)

// FuncType is a function signature.
type FuncType struct{ Params, Results []ValueType }

// ExternKind is the kind of an import or export.
type ExternKind byte

// The kinds of imports and exports.
const (
	Func ExternKind = iota
	Table
	Memory
	Global
)

// String returns the name of the kind.
func (k ExternKind) String() string {
	switch k {
	case Func:
		return "function"
	case Table:
		return "table"
	case Memory:
		return "memory"
	case Global:
		return "global"
	}
	return fmt.Sprintf("kind %d", byte(k))
}

// Extern is an import or export.
type Extern struct {
	Module string // set for an import
	Name   string
	Kind   ExternKind
	Type   FuncType // set for a function
}

// Module describes a module and holds its instrumented code.
type Module struct {
	Imports []Extern
	Exports []Extern
	Pages   uint32   // initial memory size
	Custom  []Custom // sections, in their order
	Code    []byte   // the instrumented module; of the custom sections, only names remain
}

// Custom is a custom section.
type Custom struct {
	Name string
	Data []byte
}

// Function returns the exported function of that name.
func (m *Module) Function(name string) (FuncType, bool) {
	for _, e := range m.Exports {
		if e.Name == name && e.Kind == Func {
			return e.Type, true
		}
	}
	return FuncType{}, false
}

// Section ids.
const (
	secCustom = iota
	secType
	secImport
	secFunction
	secTable
	secMemory
	secGlobal
	secExport
	secStart
	secElement
	secCode
	secData
	secDataCount
)

// order is the required order of sections.
func order() [12]byte {
	return [...]byte{
		secType, secImport, secFunction, secTable, secMemory, secGlobal, secExport, secStart, secElement, secDataCount, secCode, secData,
	}
}

func sectionName(id byte) string {
	return [...]string{
		"custom", "type", "import", "function", "table", "memory", "global", "export", "start", "element", "code", "data", "data count",
	}[id]
}

const magic = "\x00asm\x01\x00\x00\x00"

// meter holds the state of one instrumentation.
type meter struct {
	lim      Limits
	out      *Module
	types    []FuncType
	funcs    []uint32 // index of the type of each function, imported ones first
	imported int      // number of imported functions
	globals  int
	tables   int
	entries  int // of tables and element segments
	product  int // of locals and blocks so far

	// Code may refer only to functions that are exported, in a table or in a global. Exporting the
	// start function must not make an invalid reference to it valid.
	starts   int64 // index of the start function, or -1
	referred bool  // the original module may refer to it
}

// Build validates a module against the limits and instruments it. fuel is the gauge's initial
// value.
func Build(module []byte, lim Limits, fuel int64) (*Module, error) {
	if len(module) > lim.Bytes {
		return nil, fmt.Errorf("the module has %d bytes; the limit is %d", len(module), lim.Bytes)
	}
	if !bytes.HasPrefix(module, []byte(magic)) {
		return nil, errors.New("not a WebAssembly module: it does not begin with \\0asm and version 1")
	}
	m := &meter{lim: lim, out: &Module{}}
	bodies, err := m.split(module[len(magic):])
	if err != nil {
		return nil, err
	}
	if err := m.readStart(bodies[secStart]); err != nil {
		return nil, err
	}
	bodies[secStart] = nil
	code := append(make([]byte, 0, len(module)+len(module)/8), magic...)
	for _, id := range order() {
		body := bodies[id]
		if body == nil && (id == secType || id == secImport || id == secGlobal || id == secExport) {
			body = []byte{0} // instrumentation adds to these sections, so they must exist
		}
		if body == nil {
			continue
		}
		r := &reader{b: body}
		section := m.section(id, r, make([]byte, 0, len(body)+len(body)/8+64), fuel)
		if r.end(); r.err != nil {
			return nil, fmt.Errorf("parse the %s section: %w", sectionName(id), r.err)
		}
		// Only with a data count can code refer to a segment, and only its own memory is known to be empty.
		if id == secData && bodies[secDataCount] == nil && bodies[secMemory] != nil {
			section = joinData(section)
		}
		code = appendBytes(append(code, id), section)
	}
	if len(bodies[secCode]) == 0 && len(m.funcs) > m.imported {
		return nil, errors.New("the module declares functions but has no code section")
	}
	m.out.Code = m.appendNames(code)
	return m.out, nil
}

// readStart reads the index of the start function.
func (m *meter) readStart(section []byte) error {
	m.starts = -1
	if section == nil {
		return nil
	}
	r := &reader{b: section}
	m.starts = int64(r.u32())
	if r.end(); r.err != nil {
		return fmt.Errorf("parse the %s section: %w", sectionName(secStart), r.err)
	}
	return nil
}

// split cuts a module into its sections.
func (m *meter) split(b []byte) (bodies [secDataCount + 1][]byte, err error) {
	r := &reader{b: b}
	sequence := order()
	next := 0
	for r.more() {
		id := r.u8()
		body := r.take(int(r.u32()))
		if r.err != nil {
			break
		}
		if id == secCustom {
			if err := m.custom(body); err != nil {
				return bodies, err
			}
			continue
		}
		at := bytes.IndexByte(sequence[next:], id)
		if at < 0 {
			return bodies, fmt.Errorf("WebAssembly section %d is unknown, duplicated or out of order", id)
		}
		next += at + 1
		bodies[id] = slices.Clip(body)
		if body == nil {
			bodies[id] = []byte{}
		}
	}
	return bodies, r.err
}

// custom records a custom section.
func (m *meter) custom(body []byte) error {
	r := &reader{b: body}
	name := r.name()
	if r.err != nil {
		return fmt.Errorf("parse a custom section: %w", r.err)
	}
	if len(m.out.Custom) == m.lim.Custom {
		return fmt.Errorf("the module has more than %d custom sections", m.lim.Custom)
	}
	m.out.Custom = append(m.out.Custom, Custom{name, body[r.at:]})
	return nil
}

// function reads and checks a function index. Relocation could make an out-of-range index valid.
func (m *meter) function(r *reader) uint32 {
	i := r.u32()
	if int64(i) >= int64(len(m.funcs)) {
		r.fail("the module references undefined function %d", i)
		return 0
	}
	return i
}

// refer reads a function index in a position that declares the function for ref.func.
func (m *meter) refer(r *reader) uint32 {
	i := m.function(r)
	m.referred = m.referred || int64(i) == m.starts
	return i
}

// moved returns the relocated index of a function. The added import follows the original imports.
func (m *meter) moved(i uint32) uint32 {
	if int64(i) >= int64(m.imported) {
		return i + 1
	}
	return i
}

func reserved(name string) bool { return strings.HasPrefix(name, Reserved) }
