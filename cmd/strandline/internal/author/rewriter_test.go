package author

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/sdk"
	testbinary "github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/wasm"
)

const rewriterCase = `
partition: {uncompacted: true}
dataset: [listed, both]
records:
  - {key: a, value: v, times: 4}
  - {key: listed, value: secret, after: {value: gone}}
  - {key: listed, value: null}
  - {value: keyless, headers: {x: "1"}, after: {headers: {}}}
  - key: both
    value: secret
    headers: {aa: "1", x: "2", zz: ""}
    after: {value: gone, headers: {aa: "1", zz: ""}}
  - {key: both, value: gone, headers: {aa: "1"}}
expect: {drop: 0..1}
`

// TestRecordABI checks newer counts, data sets, replacements and fields through each SDK.
func TestRecordABI(t *testing.T) {
	h := openHost(t)
	h.Host, _ = wasm.Open(t.Context(), wasm.Config{Interpret: true, Log: hclog.NewNullLogger()}) // starts faster
	cases, err := parseCases([]byte(rewriterCase), "rewriter")
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range sdk.Languages() {
		t.Run(l.Name, func(t *testing.T) {
			p := create(t, l.Name, "rewriter", filepath.Join("testdata", "rewriter"))
			p.Manifest = plugins.Manifest{
				Name: "rewriter", Version: "1", Kinds: []plugins.Kind{plugins.Compaction}, ABIMinor: 3,
				Reasons: reasons(), Metrics: []string{"seen"},
				Needs: plugins.Needs{ValuePrefix: 100, Headers: true, Newer: true, DataSet: true},
				Capabilities: []plugins.Capability{
					plugins.MayDropLatest, plugins.MayReadValues, plugins.MayReadHeaders, plugins.MayReplace,
				},
			}
			module := build(t, p)
			policy, err := h.load(t.Context(), module, nil)
			if err != nil {
				t.Fatal(err)
			}
			defer policy.Close()
			with := h
			with.DataSet = cases[0].DataSet.DataSet
			tr := trial{policy, t.Context(), with}
			if err := tr.compaction(&cases[0]); err != nil {
				t.Error(err)
			}
			r, _ := with.begin(t.Context(), policy)
			verdicts, err := r.Compact(cases[0].batch())
			if seen := r.Close().Metrics[0]; err != nil || seen != 9 || verdicts[4].Reason != 3 || verdicts[6].Reason != 2 {
				t.Errorf("the policy counted %d records and decided %+v, %v", seen, verdicts, err)
			}
			reportsItsPanic(t, tr, p)
			editsFields(t, h, module, p)
			if l.Name == "go" {
				failsCases(t, tr)
				needsItsManifest(t, module, p.Manifest)
			}
		})
	}
}

func reportsItsPanic(t *testing.T, tr trial, p Project) {
	t.Helper()
	const message = "this message is much longer than the output buffer of a small batch"
	source, _ := os.ReadFile(filepath.Join(p.Dir, p.Language.Source))
	before, _, _ := strings.Cut(string(source), message)
	want := fmt.Sprintf("panic at %s:%d: %s (at offset 102)", p.Language.Source, 1+strings.Count(before, "\n"), message)
	c := parseCase(t, "partition: {log_start: 100}\nrecords: [{key: a, times: 2}, {key: panic}, {key: b}]")
	if err := tr.compaction(c); !strings.HasSuffix(fmt.Sprint(err), want) {
		t.Errorf("got %v, want %s", err, want)
	}
}

func failsCases(t *testing.T, tr trial) {
	t.Helper()
	for text, want := range map[string]string{
		`records: [{key: append, value: v}]`:                                "offset 0: the policy would change or drop its own",
		`records: [{key: sum, value: v, times: 2}]`:                         "offset 1: the policy decides differently",
		`records: [{key: goroutine}]`:                                       "panic at main.go:51: in a goroutine",
		`records: [{key: listed, value: v}]`:                                "expected keep\nvalue before: v\nvalue after:  gone",
		`records: [{key: listed, value: v, after: {value: x}}]`:             "value produced: gone\nvalue expected: x",
		`records: [{key: other, value: v, after: {value: x}}]`:              "expected replace",
		`records: [{key: listed, value: ` + strings.Repeat("v", 101) + `}]`: "of which it saw 100",
	} {
		cases, err := parseCases([]byte(text), "")
		if err == nil {
			err = tr.compaction(&cases[0])
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
	tr.host.DataSet = nil
	if err := tr.compaction(&Case{Records: make([]Record, 1)}); !strings.Contains(fmt.Sprint(err), "has no data set") {
		t.Errorf("without a data set: %v", err)
	}
}

func needsItsManifest(t *testing.T, module []byte, m plugins.Manifest) {
	t.Helper()
	m.ABIMinor = 1
	if err := m.Valid(); !strings.Contains(fmt.Sprint(err), `"abi_minor": 2`) {
		t.Errorf("new needs with abi_minor 1: %v", err)
	}
	m.Needs, m.Capabilities = plugins.Needs{}, nil
	module, err := wasm.SetManifest(module, m)
	if err == nil {
		_, err = wasm.Inspect(module)
	}
	if !strings.Contains(fmt.Sprint(err), `which requires "abi_minor": 2`) {
		t.Errorf("new imports with abi_minor 1: %v", err)
	}
	m.ABIMinor = 2
	module, _ = wasm.SetManifest(module, m)
	if _, err := wasm.Inspect(module); !strings.Contains(fmt.Sprint(err), `edit_field, which requires "abi_minor": 3`) {
		t.Errorf("new imports with abi_minor 2: %v", err)
	}
}

func TestUpdateSDK(t *testing.T) {
	copies := map[string]string{
		"go": "sdk/plugins/sdk/go/tlp/tlp.go", "rust": "sdk/tlp.rs", "c": "tlp.h", "as": "tlp.ts",
	}
	for language, file := range copies {
		p := create(t, language, "keep", "")
		file, source := filepath.Join(p.Dir, file), filepath.Join(p.Dir, p.Language.Source)
		current, _ := os.ReadFile(file)
		os.WriteFile(file, []byte("old"), 0o600)
		os.WriteFile(source, []byte("mine"), 0o600)
		if updated, err := p.UpdateSDK(); err != nil || !slices.Equal(updated, []string{file}) {
			t.Fatalf("%s: updated %v, %v", language, updated, err)
		}
		if updated, err := p.UpdateSDK(); err != nil || updated != nil {
			t.Errorf("%s: updated %v again, %v", language, updated, err)
		}
		for name, want := range map[string]string{file: string(current), file + ".orig": "old", source: "mine"} {
			if got, err := os.ReadFile(name); string(got) != want {
				t.Errorf("%s has %.20q, %v", name, got, err)
			}
		}
	}
	if _, err := (Project{Dir: t.TempDir(), Language: sdk.Languages()[0]}).UpdateSDK(); err == nil {
		t.Error("a directory without an SDK was updated")
	}
}

// TestUpdateReleasedProjects checks that the projects of each release build, and pass their cases with this SDK.
func TestUpdateReleasedProjects(t *testing.T) {
	if os.Getenv("STRANDLINE_SOAK") == "" {
		t.Skip("builds a module for each release and language; set STRANDLINE_SOAK=1")
	}
	h := openHost(t)
	for _, version := range []string{"0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0"} {
		for _, l := range sdk.Languages() {
			t.Run(version+"/"+l.Name, func(t *testing.T) {
				dir := filepath.Join(t.TempDir(), "keep")
				out, err := exec.Command(testbinary.Release(t, version), "policy", "new", "--lang", l.Name, dir).CombinedOutput()
				if err != nil {
					t.Fatalf("%v: %s", err, out)
				}
				p, err := Open(dir)
				if err != nil {
					t.Fatal(err)
				}
				unchanged, err := wasm.Inspect(build(t, p))
				if err != nil || unchanged.Manifest.Needs != p.Manifest.Needs ||
					unchanged.Manifest.ABIMinor != p.Manifest.ABIMinor {
					t.Errorf("the build changed the manifest to %+v, %v", unchanged.Manifest, err)
				}
				if _, err := p.UpdateSDK(); err != nil {
					t.Fatal(err)
				}
				for name, want := range p.sdkFiles() { // the newest release may have needed no update
					if got, err := os.ReadFile(filepath.Join(dir, name)); string(got) != want {
						t.Fatalf("%s is not that of this SDK: %v", name, err)
					}
				}
				module := build(t, p)
				cases, err := ReadCases(filepath.Join(dir, sdk.Cases), nil)
				if err != nil {
					t.Fatal(err)
				}
				for _, c := range cases {
					if err := Check(t.Context(), h, module, c); err != nil {
						t.Errorf("%s: %v", c.Name, err)
					}
				}
			})
		}
	}
}
