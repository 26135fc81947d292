package wasm

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"slices"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/abi"
	"github.com/strandline-io/strandline/wasm/meter"
)

// MaxModule is the maximum size of a module in bytes.
const MaxModule = meter.MaxBytes

// Inspection is the result of static analysis of a module.
type Inspection struct {
	Digest   string // as in Source
	Size     int    // bytes
	Manifest plugins.Manifest
	Pages    uint32   // initial memory
	Imports  []string // MODULE.NAME, sorted
}

// Inspect validates a module without running it. An error is a plugins.Failure.
func Inspect(module []byte) (Inspection, error) {
	m, man, err := read(module)
	if err != nil {
		return Inspection{}, err
	}
	out := Inspection{Digest: DigestOf(module), Size: len(module), Manifest: man, Pages: m.Pages}
	for _, i := range m.Imports {
		out.Imports = append(out.Imports, i.Module+"."+i.Name)
	}
	slices.Sort(out.Imports)
	return out, nil
}

// Uses describes the parts of the ABI that a module's code uses.
type Uses struct {
	Minor  int  // the lowest ABI minor version that has all of its imports
	Keys   bool // it looks keys up in a data set
	Values bool // it looks up their values
	Sizes  bool // it can read the sizes of plugins.Storage
}

// UsesOf examines a module, which needs no manifest. An error is a plugins.Failure.
func UsesOf(module []byte) (out Uses, _ error) {
	m, err := meter.Build(module, meter.DefaultLimits(), 0)
	if err != nil {
		return out, plugins.Fail(plugins.Scan, "%w", err)
	}
	for name, minor := range addedImports(m) {
		out.Minor = max(out.Minor, minor)
		out.Keys = out.Keys || name == abi.InDataSet || name == abi.Lookup
		out.Values = out.Values || name == abi.Lookup
	}
	_, out.Sizes = m.Function(abi.SizesMarker)
	return out, nil
}

// read validates the structure, imports, exports and manifest of a module.
func read(module []byte) (*meter.Module, plugins.Manifest, error) {
	m, err := meter.Build(module, meter.DefaultLimits(), 0)
	if err != nil {
		return nil, plugins.Manifest{}, plugins.Fail(plugins.Scan, "%w", err)
	}
	man, err := manifestOf(m)
	if err == nil {
		err = errors.Join(checkImports(m), checkMinor(m, man), checkExports(m, man))
	}
	return m, man, err
}

// DigestOf returns a module's digest: "sha256:" and 64 hexadecimal digits.
func DigestOf(module []byte) string {
	sum := sha256.Sum256(module)
	return "sha256:" + hex.EncodeToString(sum[:])
}
