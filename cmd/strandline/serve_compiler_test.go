package main

import "testing"

func TestCompilerFitsBesideTheNode(t *testing.T) {
	for _, c := range []struct{ available, used, want int64 }{ // in MiB
		{0, 500, 2048}, {16384, 500, 2048}, {4096, 3000, 750}, {512, 96, 240}, {256, 250, 96},
	} {
		if got := compilerMemory(c.available<<20, c.used<<20) >> 20; got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
