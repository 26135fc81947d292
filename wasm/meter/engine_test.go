package meter

import (
	"strings"
	"testing"

	"github.com/tetratelabs/wazero"
)

// TestReadsAsTheEngine checks that the engine never executes a byte that the meter parses as an
// immediate, because such bytes could hide an unmetered loop. The immediates here are invalid
// opcodes in unreachable code, so types do not matter. A new engine version may parse differently.
func TestReadsAsTheEngine(t *testing.T) {
	rt := wazero.NewRuntimeWithConfig(t.Context(), wazero.NewRuntimeConfigInterpreter())
	defer rt.Close(t.Context())
	more := [][]byte{
		section(secMemory, 1, 0, 1), section(secDataCount, 1), section(secData, 1, 1, 0),
		section(secTable, 1, byte(FuncRef), 0, 1), section(secElement, 1, 1, 0, 1, 0),
	}
	accepted := 0
	try := func(instruction ...byte) {
		for _, n := range []int{1, 4, 8, 16} {
			code := append(append([]byte{opUnreachable}, instruction...), repeat(n, 0xff)...)
			m, err := Build(one([]byte{0}, code, more...), DefaultLimits(), 0)
			if err != nil {
				continue
			}
			accepted++
			if _, err := rt.CompileModule(t.Context(), m.Code); err != nil && strings.Contains(err.Error(), "invalid instruction 0xff") {
				t.Errorf("% x: the engine finds code in the %d bytes behind it", instruction, n)
			}
		}
	}
	numbers := []byte{0, 1, 0x40, 0x7f, 0x80}
	for a := range 256 {
		try(byte(a))
		for _, b := range numbers {
			try(byte(a), b)
		}
	}
	for _, prefix := range []byte{opMisc, opVector} {
		for a := range 256 {
			try(prefix, byte(a))
			for _, b := range numbers {
				try(prefix, byte(a), b)
				try(prefix, byte(a), b, 0)
				try(prefix, byte(a), 0x80, b)
			}
		}
	}
	if accepted < 26 { // constants of floats and vectors, a shuffle, and all that name a lane
		t.Errorf("%d instructions have bytes that may be anything", accepted)
	}
}
