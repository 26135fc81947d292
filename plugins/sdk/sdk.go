// Package sdk embeds the project templates for policy authors. Each language has an SDK for the ABI
// (docs/internals/format/policy-abi.md) and examples, which make identical decisions in all languages.
//
// A new project has its own copy of the SDK, so it builds offline. In Go and Rust that copy is a dependency in
// the directory sdk, under the same name by which a library refers to it.
package sdk

import (
	"embed"
	"maps"
	"path"
	"strings"
)

//go:embed c rust assemblyscript go/tlp go/example policy.json cases internal/compaction
var files embed.FS

// The files of every project.
const (
	Manifest = "policy.json"
	Cases    = "cases" // a directory of YAML files
)

// Language is a language with an SDK.
type Language struct {
	Name   string // the value of --lang
	Source string // the main source file, which identifies a project's language
}

// Languages returns the supported languages.
func Languages() []Language {
	return []Language{{"go", "main.go"}, {"rust", "policy.rs"}, {"c", "policy.c"}, {"as", "policy.ts"}}
}

// Project returns the files of a new retention policy, keyed by slash-separated path.
func (l Language) Project(name string) map[string]string {
	out := l.sources()
	out.copyDir(Cases, Cases)
	return out.finish(Manifest, name)
}

// CompactionProject returns the files of a new compaction policy, keyed by slash-separated path.
func (l Language) CompactionProject(name string) map[string]string {
	const template = "internal/compaction/"
	out := l.sources()
	out.copyDir(template+l.Name, "")
	out.copyDir(template+Cases, Cases)
	return out.finish(template+Manifest, name)
}

// SDK returns the files of a project that belong to the SDK, keyed by slash-separated path.
func (l Language) SDK() map[string]string {
	out := l.sources()
	maps.DeleteFunc(out, func(name, _ string) bool {
		return !strings.HasPrefix(name, "tlp") && !strings.HasPrefix(name, "sdk/")
	})
	return out
}

// The SDK is a package of Strandline's module, which a library therefore requires. A project replaces that
// whole module with one that has only this package. The copy's go.mod is not a file of this directory, because
// it would remove the package from Strandline's module.
const (
	goMod = `module policy

go 1.27.0

require github.com/strandline-io/strandline v0.0.0

// The policy and its libraries use this copy of the SDK. "strandline policy update-sdk" updates it.
replace github.com/strandline-io/strandline => ./sdk
`
	// Projects of earlier releases declare Go 1.24, and cannot depend on a module that requires a later version.
	sdkGoMod = "module github.com/strandline-io/strandline\n\ngo 1.24\n"
)

const cargoConfig = `# Every instance of the policy has its own stack, which is 1 MiB by default.
[target.wasm32-unknown-unknown]
rustflags = ["-C", "link-arg=-zstack-size=65536"]

# Libraries use the project's copy of the SDK too. "strandline policy update-sdk" updates it.
[patch.crates-io]
strandline-tlp = { path = "sdk" }
`

type fileSet map[string]string

// sources returns the SDK, the build files and the retention example.
func (l Language) sources() fileSet {
	out := fileSet{".gitignore": "*.wasm\n"}
	switch l.Name {
	case "go":
		out.copyDir("go/example", "")
		out.copyDir("go/tlp", "sdk/plugins/sdk/go/tlp")
		out["go.mod"] = goMod
		out["sdk/go.mod"] = sdkGoMod
	case "rust":
		out.copyDir("rust", "")
		out[".cargo/config.toml"] = cargoConfig
		out[".gitignore"] += "/target\n"
	case "as":
		out.copyDir("assemblyscript", "")
	default:
		out.copyDir(l.Name, "")
	}
	return out
}

func (s fileSet) copyDir(from, to string) {
	entries, _ := files.ReadDir(from)
	for _, e := range entries {
		if e.IsDir() {
			s.copyDir(path.Join(from, e.Name()), path.Join(to, e.Name()))
			continue
		}
		text, _ := files.ReadFile(path.Join(from, e.Name()))
		s[path.Join(to, e.Name())] = string(text)
	}
}

// finish adds the manifest.
func (s fileSet) finish(manifest, name string) fileSet {
	text, _ := files.ReadFile(manifest)
	s[Manifest] = strings.Replace(string(text), "policy-name", name, 1)
	return s
}
