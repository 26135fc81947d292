package meter

// program makes a valid module out of any bytes: functions that call each other,
// loop, branch, and go over memory. Each takes an i32 and returns one.
func program(choices []byte) []byte {
	const functions = 4
	g := &generator{choices: choices}
	code, types, exports, table := appendU32(nil, functions), appendU32(nil, functions), appendU32(nil, functions+1), []byte{}
	for i := range functions {
		body := []byte{1, 3, byte(I32)} // three locals more
		g.labels = []bool{true}
		body = append(g.value(body, 6), opEnd)
		code = appendBytes(code, body)
		types = append(types, 0)
		exports = append(appendBytes(exports, "f"+string(rune('0'+i))), byte(Func), byte(i))
		table = append(table, byte(i))
	}
	exports = append(appendBytes(exports, "memory"), byte(Memory), 0)
	out := []byte(magic)
	for _, s := range []struct {
		id   byte
		body []byte
	}{
		{secType, []byte{1, 0x60, 1, byte(I32), 1, byte(I32)}},
		{secFunction, types},
		{secTable, []byte{1, byte(FuncRef), 0, functions}},
		{secMemory, []byte{1, 1, 1, 3}},
		{secGlobal, []byte{1, byte(I32), 1, opI32Const, 5, opEnd}},
		{secExport, exports},
		{secElement, append([]byte{1, 0, opI32Const, 0, opEnd, functions}, table...)},
		{secCode, code},
	} {
		out = appendBytes(append(out, s.id), s.body)
	}
	return out
}

type generator struct {
	choices []byte
	labels  []bool // of the open blocks: whether a branch there takes a value
}

// pick returns a number below n. When the bytes are used up it is 0, which ends
// every expression.
func (g *generator) pick(n int) int {
	if len(g.choices) == 0 {
		return 0
	}
	c := g.choices[0]
	g.choices = g.choices[1:]
	return int(c) % n
}

func (g *generator) block(out []byte, op byte, depth int) []byte {
	g.labels = append(g.labels, op != opLoop)
	out = g.value(append(out, op, byte(I32)), depth)
	g.labels = g.labels[:len(g.labels)-1]
	return out
}

// value appends code that leaves an i32.
func (g *generator) value(out []byte, depth int) []byte {
	if depth == 0 {
		return append(out, opLocalGet, byte(g.pick(4)))
	}
	depth--
	switch g.pick(14) {
	case 0:
		return appendS64(append(out, opI32Const), int64(int8(g.pick(256)))*997)
	case 1:
		return append(out, opLocalGet, byte(g.pick(4)))
	case 2: // add to xor, without divisions
		out = g.value(g.value(out, depth), depth)
		return append(out, []byte{0x6a, 0x6b, 0x6c, 0x71, 0x72, 0x73, 0x48, 0x46, 0x6e}[g.pick(9)])
	case 3:
		return append(g.value(out, depth), opLocalTee, byte(g.pick(4)))
	case 4:
		return append(g.block(out, opBlock, depth), opEnd)
	case 5:
		return append(g.block(out, opLoop, depth), opEnd)
	case 6:
		out = g.block(g.value(out, depth), opIf, depth)
		g.labels = append(g.labels, true)
		out = g.value(append(out, opElse), depth)
		g.labels = g.labels[:len(g.labels)-1]
		return append(out, opEnd)
	case 7:
		return append(g.value(out, depth), opCall, byte(g.pick(4)))
	case 8:
		out = append(g.value(g.value(out, depth), depth), opI32Const, 3, 0x71)
		return append(out, opCallIndirect, 0, 0)
	case 9:
		return g.branch(out, depth)
	case 10:
		return append(g.value(out, depth), opFirstMemory+5, 0, byte(g.pick(100))) // i32.load8_u
	case 11:
		return append(g.value(out, depth), opMemoryGrow, 0)
	case 12:
		return g.bulk(out, depth)
	}
	out = append(g.value(out, depth), opGlobalSet, 0)
	return append(out, opGlobalGet, 0)
}

// branch leaves a block with a value, or goes on with it.
func (g *generator) branch(out []byte, depth int) []byte {
	to := g.pick(len(g.labels))
	if g.labels[len(g.labels)-1-to] {
		return append(g.value(g.value(out, depth), depth), opBrIf, byte(to))
	}
	out = append(g.value(out, depth), opBrIf, byte(to))
	return append(out, opMemorySize, 0)
}

// bulk fills or copies, then returns the first byte.
func (g *generator) bulk(out []byte, depth int) []byte {
	out = g.value(g.value(g.value(out, depth), depth), depth)
	if g.pick(2) == 0 {
		out = append(out, opMisc, miscMemoryFill, 0)
	} else {
		out = append(out, opMisc, miscMemoryCopy, 0, 0)
	}
	return append(out, opI32Const, 0, opFirstMemory+5, 0, 0)
}
