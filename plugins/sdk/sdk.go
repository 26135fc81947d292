// Package sdk embeds the project templates for policy authors. Each language has an SDK for the ABI
// (docs/internals/format/policy-abi.md) and examples, which make identical decisions in all languages.
//
// The files are copied into a new project, so building a policy needs no Strandline package.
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
	maps.DeleteFunc(out, func(name, _ string) bool { return !strings.HasPrefix(name, "tlp") })
	return out
}

// goMod also gives the SDK its import path in this repository, so that the examples build unchanged.
const goMod = `module policy

go 1.24

// Strandline's examples import the SDK in ./tlp by this path.
require github.com/strandline-io/strandline/plugins/sdk/go v0.0.0

replace github.com/strandline-io/strandline/plugins/sdk/go => ./
`

const cargoConfig = `# Every instance of the policy has its own stack, which is 1 MiB by default.
[target.wasm32-unknown-unknown]
rustflags = ["-C", "link-arg=-zstack-size=65536"]
`

type fileSet map[string]string

// sources returns the SDK, the build files and the retention example.
func (l Language) sources() fileSet {
	out := fileSet{".gitignore": "*.wasm\n"}
	switch l.Name {
	case "go":
		out.copyDir("go/example", "")
		out.copyDir("go/tlp", "tlp")
		out["go.mod"] = goMod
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
		text, _ := files.ReadFile(path.Join(from, e.Name()))
		s[path.Join(to, e.Name())] = string(text)
	}
}

// finish adds the manifest and points the Go import at the project's copy of the SDK.
func (s fileSet) finish(manifest, name string) fileSet {
	text, _ := files.ReadFile(manifest)
	s[Manifest] = strings.Replace(string(text), "policy-name", name, 1)
	for file, text := range s {
		s[file] = strings.Replace(text, "github.com/strandline-io/strandline/plugins/sdk/go/tlp", "policy/tlp", 1)
	}
	return s
}
