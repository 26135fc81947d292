package wasm

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"
)

// TestEveryWASIFunctionLinks compares the signatures with wazero's implementation of WASI.
func TestEveryWASIFunctionLinks(t *testing.T) {
	r := wazero.NewRuntimeWithConfig(t.Context(), wazero.NewRuntimeConfigInterpreter())
	defer r.Close(t.Context())
	reference, err := wasi_snapshot_preview1.NewBuilder(r).Compile(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	want := reference.ExportedFunctions()
	for _, f := range wasi() {
		if w := want[f.name]; w == nil || !slices.Equal(f.params, w.ParamTypes()) || !slices.Equal(f.results, w.ResultTypes()) {
			t.Errorf("%s has the wrong signature", f.name)
		}
		delete(want, f.name)
		if family, _, _ := strings.Cut(f.name, "_"); family == "fd" || family == "path" || family == "sock" {
			stack := slices.Repeat([]uint64{3}, len(f.params))
			if f.call(nil, nil, stack); stack[0] != badf {
				t.Errorf("%s returned %d, want EBADF", f.name, stack[0])
			}
		}
	}
	for name := range want {
		t.Errorf("%s does not link", name)
	}
}

// FuzzSetManifest checks that attaching a manifest twice has the same result as attaching it once.
func FuzzSetManifest(f *testing.F) {
	guest, err := os.ReadFile("testdata/guest.wasm")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(guest)
	f.Add(guest[:100])
	f.Fuzz(func(t *testing.T, module []byte) {
		once, err := SetManifest(module, manifest())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Inspect(once); err != nil {
			return
		}
		if twice, err := SetManifest(once, manifest()); err != nil || !bytes.Equal(once, twice) {
			t.Errorf("the second SetManifest changed the module: %v", err)
		}
	})
}
