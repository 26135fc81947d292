package meter

import (
	"slices"
	"testing"
)

// work returns code of n instructions, for an even n.
func work(n int) []byte { return repeat(n/2, opI32Const, 0, opDrop) }

// jumpTable returns a loop in the shape of a Go function: it jumps through a table to each of its
// cases in turn, and each case does n instructions of work.
func jumpTable(cases, n int) []byte {
	code := slices.Concat([]byte{opLoop, emptyBlock}, repeat(cases+1, opBlock, emptyBlock))
	code = append(code, opLocalGet, 0, opBrTable, byte(cases))
	for i := range cases + 1 {
		code = append(code, byte(i))
	}
	for i := range cases {
		next := []byte{opI32Const, byte(i + 1), opLocalSet, 0, opBr, byte(cases - i)}
		code = slices.Concat(code, []byte{opEnd}, work(n), next)
	}
	return append(code, opEnd, opEnd)
}

func started(t *testing.T, code []byte) []byte {
	t.Helper()
	m, err := Build(one([]byte{1, 1, byte(I32)}, code, section(secStart, 0)), DefaultLimits(), 0)
	if err != nil {
		t.Fatal(err)
	}
	return m.Code
}

// TestFuelFollowsExecution checks that executed instructions are paid and skipped ones are not.
func TestFuelFollowsExecution(t *testing.T) {
	block, end := []byte{opBlock, emptyBlock}, []byte{opEnd}
	when := func(condition byte) []byte { return []byte{opI32Const, condition, opIf, emptyBlock} }
	leave := func(condition, depth byte) []byte { return []byte{opI32Const, condition, opBrIf, depth} }
	for name, c := range map[string]struct {
		code     [][]byte
		executed int64
	}{
		"straight":          {[][]byte{work(2000)}, 2000},
		"then":              {[][]byte{when(1), work(100), {opElse}, work(400), end, work(50)}, 150},
		"else":              {[][]byte{when(0), work(400), {opElse}, work(100), end, work(50)}, 150},
		"branch taken":      {[][]byte{block, leave(1, 0), work(400), end, work(100)}, 100},
		"branch not taken":  {[][]byte{block, leave(0, 0), work(400), end, work(100)}, 500},
		"out of two blocks": {[][]byte{block, block, leave(1, 1), end, work(400), end, work(100)}, 100},
		"return":            {[][]byte{work(100), when(1), {opReturn}, end, work(400)}, 100},
		"short arms taken":  {[][]byte{repeat(50, slices.Concat(when(1), work(4), end)...)}, 50 * 7},
		"short arms not":    {[][]byte{repeat(50, slices.Concat(when(0), work(10), end)...)}, 50 * 3},
		"jump table":        {[][]byte{jumpTable(50, 40)}, 50 * 46},
	} {
		if used := fuelOf(t, started(t, slices.Concat(c.code...))); used < c.executed || used > c.executed*5/4+slack {
			t.Errorf("%s: %d instructions took %d units", name, c.executed, used)
		}
	}
}

// TestLongPathsCheckTheGauge covers a path that avoids the checks in the arms beside it.
func TestLongPathsCheckTheGauge(t *testing.T) {
	const steps, each = 40, 100
	step := slices.Concat(work(each), []byte{opI32Const, 0, opIf, emptyBlock}, work(2*maxUnchecked), []byte{opEnd})
	if _, checks := run(t, started(t, repeat(steps, step...))); checks < steps*each/maxUnchecked {
		t.Errorf("%d instructions ran with %d checks", steps*each, checks)
	}
}
