package meter

// section parses and rewrites one section.
func (m *meter) section(id byte, r *reader, out []byte, fuel int64) []byte {
	switch id {
	case secType:
		return m.typeSection(r, out)
	case secImport:
		return m.importSection(r, out)
	case secFunction:
		return m.functionSection(r, out)
	case secTable:
		return m.tableSection(r, out)
	case secMemory:
		return m.memorySection(r, out)
	case secGlobal:
		return m.globalSection(r, out, fuel)
	case secExport:
		return m.exportSection(r, out)
	case secElement:
		return m.elementSection(r, out)
	case secCode:
		return m.codeSection(r, out)
	case secData:
		return m.dataSection(r, out)
	case secDataCount:
		return appendU32(out, r.u32())
	}
	r.fail("unknown section")
	return out
}

func (r *reader) valueType() ValueType {
	t := ValueType(r.u8())
	switch t {
	case I32, I64, F32, F64, V128, FuncRef, ExternRef:
	default:
		r.fail("unknown WebAssembly value type 0x%02x", byte(t))
	}
	return t
}

func (r *reader) valueTypes(what string, limit int) []ValueType {
	ts := make([]ValueType, r.count(what, limit))
	for i := range ts {
		ts[i] = r.valueType()
	}
	return ts
}

// typeSection appends the type of Tick.
func (m *meter) typeSection(r *reader, out []byte) []byte {
	n := r.count("types", m.lim.Types)
	out = appendU32(out, uint32(n)+1)
	start := r.at
	for range n {
		if form := r.u8(); form != 0x60 {
			r.fail("type 0x%02x is not a function type", form)
		}
		m.types = append(m.types, FuncType{r.valueTypes("parameters", m.lim.Params), r.valueTypes("results", m.lim.Results)})
	}
	return append(append(out, r.b[start:r.at]...), 0x60, 1, byte(I64), 1, byte(I64))
}

func (m *meter) typeIndex(r *reader) uint32 {
	i := r.u32()
	if int64(i) >= int64(len(m.types)) {
		r.fail("the module references undefined type %d", i)
		return 0
	}
	return i
}

// importSection appends the import of Tick.
func (m *meter) importSection(r *reader, out []byte) []byte {
	n := r.count("imports", m.lim.Functions)
	out = appendU32(out, uint32(n)+1)
	start := r.at
	for range n {
		e := Extern{Module: r.name(), Name: r.name(), Kind: ExternKind(r.u8())}
		if reserved(e.Module) {
			r.fail("import module %.60q is reserved for the host", e.Module)
		}
		switch e.Kind {
		case Func:
			if i := m.typeIndex(r); r.err == nil {
				m.funcs, e.Type = append(m.funcs, i), m.types[i]
			}
		case Table:
			m.table(r)
		case Memory:
			m.memory(r)
		case Global:
			r.valueType()
			r.mutability()
			m.globals++
		default:
			r.fail("unknown WebAssembly import kind %d", byte(e.Kind))
		}
		m.out.Imports = append(m.out.Imports, e)
	}
	m.imported = len(m.funcs)
	out = appendBytes(appendBytes(append(out, r.b[start:r.at]...), Reserved), Tick)
	return appendU32(append(out, byte(Func)), uint32(len(m.types)))
}

func (m *meter) functionSection(r *reader, out []byte) []byte {
	for range r.count("functions", m.lim.Functions-m.imported) {
		m.funcs = append(m.funcs, m.typeIndex(r))
	}
	return append(out, r.b[:r.at]...)
}

func (r *reader) limits() (least uint32) {
	flags := r.u8()
	if flags > 1 {
		r.fail("shared or 64-bit memory is not allowed")
	}
	least = r.u32()
	if flags == 1 {
		r.u32()
	}
	return least
}

func (r *reader) refType() {
	if t := ValueType(r.u8()); t != FuncRef && t != ExternRef {
		r.fail("unknown WebAssembly reference type 0x%02x", byte(t))
	}
}

func (m *meter) table(r *reader) {
	r.refType()
	m.tables++
	m.entry(r, int64(r.limits()))
}

// entry counts the entries of tables and element segments.
func (m *meter) entry(r *reader, n int64) {
	if n > int64(m.lim.TableEntries-m.entries) {
		r.fail("the module's tables have more than %d entries", m.lim.TableEntries)
		return
	}
	m.entries += int(n)
}

func (m *meter) tableSection(r *reader, out []byte) []byte {
	for range r.count("tables", m.lim.TableEntries) {
		m.table(r)
	}
	return append(out, r.b[:r.at]...)
}

func (m *meter) memory(r *reader) { m.out.Pages = max(m.out.Pages, r.limits()) }

func (m *meter) memorySection(r *reader, out []byte) []byte {
	for range r.count("memories", 1) {
		m.memory(r)
	}
	return append(out, r.b[:r.at]...)
}

func (r *reader) mutability() byte {
	b := r.u8()
	if b > 1 {
		r.fail("a global variable has the invalid mutability flag %d", b)
	}
	return b
}

// globalSection appends the gauge.
func (m *meter) globalSection(r *reader, out []byte, fuel int64) []byte {
	n := r.count("globals", m.lim.Globals)
	out = appendU32(out, uint32(n)+1)
	for range n {
		out = append(out, byte(r.valueType()), r.mutability())
		out = m.constant(r, out)
		m.globals++ // a global may only use those before it
	}
	out = appendS64(append(out, byte(I64), 1, opI64Const), fuel)
	return append(out, opEnd)
}

// global reads a global index. Without the range check, a module could write to the gauge.
func (m *meter) global(r *reader) {
	if i := r.u32(); int64(i) >= int64(m.globals) {
		r.fail("the module references undefined global %d", i)
	}
}

// exportSection appends the export of the gauge.
func (m *meter) exportSection(r *reader, out []byte) []byte {
	n := r.count("exports", m.lim.Exports)
	more := uint32(1)
	if m.starts >= 0 {
		more++
	}
	out = appendU32(out, uint32(n)+more)
	for range n {
		e := Extern{Name: r.name(), Kind: ExternKind(r.u8())}
		if reserved(e.Name) {
			r.fail("export name %.60q is reserved for the host", e.Name)
		}
		out = append(appendBytes(out, e.Name), byte(e.Kind))
		switch e.Kind {
		case Func:
			i := m.refer(r)
			if r.err != nil {
				return out
			}
			e.Type = m.types[m.funcs[i]]
			out = appendU32(out, m.moved(i))
		case Global:
			at := r.at
			m.global(r)
			out = append(out, r.b[at:r.at]...)
		default:
			out = appendU32(out, r.u32())
		}
		m.out.Exports = append(m.out.Exports, e)
	}
	if m.starts >= 0 {
		out = m.startFunction(r, append(appendBytes(out, Start), byte(Func)))
	}
	return appendU32(append(appendBytes(out, Gauge), byte(Global)), uint32(m.globals))
}

// startFunction appends the index of the function that starts the module.
func (m *meter) startFunction(r *reader, out []byte) []byte {
	if m.starts >= int64(len(m.funcs)) {
		r.fail("start function %d does not exist", m.starts)
		return out
	}
	i := uint32(m.starts)
	if t := m.types[m.funcs[i]]; len(t.Params)+len(t.Results) > 0 {
		r.fail("the start function must not have parameters or results")
	}
	return appendU32(out, m.moved(i))
}

// elementSection relocates the functions that initialize tables. In a segment's flags, bit 0 marks
// it as passive or declarative, bit 1 as having a table index or being declarative, and bit 2 as
// using expressions.
func (m *meter) elementSection(r *reader, out []byte) []byte {
	n := r.count("element segments", m.lim.TableEntries)
	out = appendU32(out, uint32(n))
	for range n {
		flags := r.u32()
		if flags > 7 {
			r.fail("a WebAssembly element segment has the invalid flags %d", flags)
		}
		out = appendU32(out, flags)
		if flags&1 == 0 {
			if flags&2 != 0 {
				out = appendU32(out, r.u32())
			}
			out = m.constant(r, out)
		}
		at := r.at
		if flags&3 != 0 {
			r.elements(flags&4 != 0)
		}
		out = append(out, r.b[at:r.at]...)
		items := r.count("elements", m.lim.TableEntries)
		m.entry(r, int64(items))
		out = appendU32(out, uint32(items))
		for range items {
			if flags&4 != 0 {
				out = m.constant(r, out)
			} else {
				out = appendU32(out, m.moved(m.refer(r)))
			}
		}
	}
	return out
}

// elements reads a segment's element type: a reference type if it uses expressions, or else kind 0
// (functions).
func (r *reader) elements(expressions bool) {
	if expressions {
		r.refType()
	} else if kind := r.u8(); kind != 0 {
		r.fail("invalid element kind %d", kind)
	}
}

func (m *meter) dataSection(r *reader, out []byte) []byte {
	n := r.count("data segments", m.lim.DataSegments)
	out = appendU32(out, uint32(n))
	for range n {
		flags := r.u32()
		if flags > 2 {
			r.fail("a WebAssembly data segment has the invalid flags %d", flags)
		}
		out = appendU32(out, flags)
		if flags == 2 {
			out = appendU32(out, r.u32())
		}
		if flags != 1 {
			out = m.constant(r, out)
		}
		out = appendBytes(out, r.take(int(r.u32())))
	}
	return out
}

func (m *meter) codeSection(r *reader, out []byte) []byte {
	n := r.count("function bodies", m.lim.Functions)
	if own := len(m.funcs) - m.imported; n != own && r.err == nil {
		r.fail("the module has %d function bodies for %d declared functions", n, own)
	}
	out = appendU32(out, uint32(n))
	for i := range n {
		size := r.u32()
		if int64(size) > int64(m.lim.BodyBytes) {
			r.fail("function %d has %d bytes: at most %d are allowed", i, size, m.lim.BodyBytes)
		}
		w := walker{meter: m, r: &reader{b: r.take(int(size))}}
		if r.err != nil {
			return out
		}
		code := w.rewrite(m.types[m.funcs[m.imported+i]])
		if w.r.err != nil {
			r.fail("instrument function %d: %w", i, w.r.err)
			return out
		}
		if out = appendBytes(out, code); len(out) > maxGrowth*m.lim.Bytes {
			r.fail("the module has too many loops and branches: with instruction counting added, it exceeds %d bytes", maxGrowth*m.lim.Bytes)
			return out
		}
	}
	return out
}
