package wasm

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/tetratelabs/wazero/api"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/abi"
	"github.com/strandline-io/strandline/wasm/meter"
)

// checkImports verifies that the host provides every import.
func checkImports(m *meter.Module) error {
	have := hostFunctions()
	for _, e := range m.Imports {
		at := slices.IndexFunc(have, func(f hostFunction) bool { return f.module == e.Module && f.name == e.Name })
		switch {
		case at < 0 || e.Kind != meter.Func:
			return plugins.Fail(plugins.Import, "the module imports the %s %s.%s, "+
				"but only functions of %q and WASI preview 1 are available; see docs/internals/format/policy-abi.md",
				e.Kind, plain([]byte(e.Module), 60), plain([]byte(e.Name), 60), abi.Host)
		case !sameTypes(e.Type.Params, have[at].params) || !sameTypes(e.Type.Results, have[at].results):
			return plugins.Fail(plugins.Import, "the module imports %s.%s with the wrong signature", e.Module, e.Name)
		}
	}
	return nil
}

// checkMinor verifies that a module declares the minor version of its imports, so that the manifest
// alone shows which releases can run it.
func checkMinor(m *meter.Module, man plugins.Manifest) error {
	for name, minor := range addedImports(m) {
		if man.ABIMinor < minor {
			return plugins.Fail(plugins.ABI, `the module imports %s.%s, which requires "abi_minor": %d in its manifest`,
				abi.Host, name, minor)
		}
	}
	return nil
}

// addedImports yields the imports of a module that a minor version added, with that version, oldest first.
func addedImports(m *meter.Module) iter.Seq2[string, int] {
	return func(yield func(string, int) bool) {
		for _, added := range []struct {
			minor     int
			functions []hostFunction
		}{
			{plugins.RecordsMinor, recordFunctions()},
			{plugins.FieldsMinor, fieldFunctions()},
			{plugins.ThinningMinor, timeFunctions()},
		} {
			for _, f := range added.functions {
				imported := func(e meter.Extern) bool { return f.module == e.Module && f.name == e.Name }
				if slices.ContainsFunc(m.Imports, imported) && !yield(f.name, added.minor) {
					return
				}
			}
		}
	}
}

// checkExports verifies that a module has the exports and signatures that its manifest requires.
func checkExports(m *meter.Module, man plugins.Manifest) error {
	want := []struct {
		name   string
		params int
		result bool
		needed bool
	}{
		{abi.Marker, 0, false, true},
		{abi.Alloc, 1, true, true},
		{abi.Configure, 2, true, true},
		{abi.Retention, 4, true, man.Decides(plugins.Retention)},
		{abi.Compaction, 4, true, man.Decides(plugins.Compaction)},
		{abi.Initialize, 0, false, false},
	}
	for _, w := range want {
		f, ok := m.Function(w.name)
		if !ok && !w.needed {
			continue
		}
		results := types()
		if w.result {
			results = types(i32)
		}
		if other := otherVersion(m); !ok && w.name == abi.Marker && other != "" {
			return plugins.Fail(plugins.ABI, "the module targets %s, but this release supports %s; rebuild it with this release's SDK or upgrade Strandline", other, abi.Marker)
		}
		if !ok || !sameTypes(f.Params, slices.Repeat(types(i32), w.params)) || !sameTypes(f.Results, results) {
			return plugins.Fail(plugins.ABI, "the module does not export %s", signature(w.name, w.params, results))
		}
	}
	if !slices.ContainsFunc(m.Exports, func(e meter.Extern) bool { return e.Name == abi.Memory && e.Kind == meter.Memory }) {
		return plugins.Fail(plugins.ABI, "the module does not export its memory as %q", abi.Memory)
	}
	return nil
}

// otherVersion returns the marker of an unsupported ABI version, if the module has one.
func otherVersion(m *meter.Module) string {
	for _, e := range m.Exports {
		if n, ok := strings.CutPrefix(e.Name, abi.AnyMarker); ok && e.Name != abi.Marker {
			return abi.AnyMarker + plain([]byte(n), 20)
		}
	}
	return ""
}

func signature(name string, params int, results []api.ValueType) string {
	s := fmt.Sprintf("a function %s(%s)", name, strings.Join(slices.Repeat([]string{"i32"}, params), ", "))
	if len(results) > 0 {
		s += " -> i32"
	}
	return s
}

// manifestOf parses a module's manifest, of which there must be exactly one.
func manifestOf(m *meter.Module) (plugins.Manifest, error) {
	var found [][]byte
	for _, c := range m.Custom {
		if c.Name == abi.ManifestSection {
			found = append(found, c.Data)
		}
	}
	if len(found) != 1 {
		return plugins.Manifest{}, plugins.Fail(plugins.ABI, "the module has %d custom sections named %q, but needs exactly one with the policy manifest; run `strandline policy attach`", len(found), abi.ManifestSection)
	}
	man, err := plugins.ParseManifest(found[0])
	if err != nil {
		return man, plugins.Fail(plugins.ABI, "%w", err)
	}
	return man, nil
}

// Attach adds a manifest to a module that has none. See also SetManifest.
func Attach(module []byte, manifest plugins.Manifest) ([]byte, error) {
	if err := manifest.Valid(); err != nil {
		return nil, err
	}
	raw, err := json.Marshal(manifest)
	if err != nil {
		return nil, err
	}
	return meter.AppendCustom(module, abi.ManifestSection, raw), nil
}

// SetManifest returns a copy of the module with the manifest, which replaces any existing one.
func SetManifest(module []byte, manifest plugins.Manifest) ([]byte, error) {
	return Attach(withoutManifest(module), manifest)
}

// withoutManifest removes manifest sections. It returns a malformed module unchanged, because
// Inspect reports the error.
func withoutManifest(module []byte) []byte {
	const preamble, customSection = 8, 0
	out := slices.Clone(module[:min(preamble, len(module))])
	for rest := module[len(out):]; len(rest) > 0; {
		body, next, ok := cutVector(rest[1:])
		if !ok {
			return module
		}
		if name, _, _ := cutVector(body); rest[0] != customSection || string(name) != abi.ManifestSection {
			out = append(out, rest[:len(rest)-len(next)]...)
		}
		rest = next
	}
	return out
}

// cutVector splits off a length-prefixed byte string.
func cutVector(b []byte) (vector, rest []byte, ok bool) {
	size, n := binary.Uvarint(b)
	if n <= 0 || size > uint64(len(b)-n) {
		return nil, nil, false
	}
	return b[n:][:size], b[n:][size:], true
}
