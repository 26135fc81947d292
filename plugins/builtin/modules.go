package builtin

import (
	"embed"

	"github.com/strandline-io/strandline/plugins"
)

// modules are built from the sources beside them by TestBuiltInModules of
// cmd/strandline/internal/author, with -update.
//
//go:embed c/*.wasm
var modules embed.FS

// Module returns the WebAssembly module of the named policy, with its manifest.
func Module(name string) ([]byte, error) {
	module, err := modules.ReadFile("c/" + name + ".wasm")
	if err != nil {
		return nil, plugins.Fail(plugins.Missing, "%w", unknown(name, append(Names(), CompactionNames()...)))
	}
	return module, nil
}
