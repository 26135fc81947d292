package author

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/plugins/sdk"
	"github.com/strandline-io/strandline/testenv/loopback"
	"github.com/strandline-io/strandline/wasm"
)

const goLibrary = `package team

import "github.com/strandline-io/strandline/plugins/sdk/go/tlp"

func Listed(b *tlp.Batch, r *tlp.Record) bool {
	if string(b.Key(r)) == "panic" {
		panic("in the library")
	}
	return tlp.InDataSet(b.Key(r))
}
`

// TestLibraryUsesTheProjectsSDK builds a new project offline, with a library that names the SDK as it would any
// dependency. The library's lookup must also complete the manifest.
func TestLibraryUsesTheProjectsSDK(t *testing.T) {
	t.Setenv("GOPROXY", "off")
	t.Setenv("CARGO_HTTP_PROXY", loopback.Closed(t))
	t.Setenv("CARGO_NET_RETRY", "0")
	h := openHost(t)
	h.Host, _ = wasm.Open(t.Context(), wasm.Config{Interpret: true, Log: hclog.NewNullLogger()}) // starts faster
	for _, c := range []struct {
		language, buildFile, dependency string
		edits                           []string
		library                         map[string]string
	}{
		{
			"go", "go.mod", "require example.com/team v0.0.0\nreplace example.com/team => ../team\n",
			[]string{"p.erases(b.Key(r))", "team.Listed(b, r)", `"errors"`, `"errors"; "example.com/team"`},
			map[string]string{
				"go.mod":  "module example.com/team\ngo 1.24\nrequire github.com/strandline-io/strandline v0.0.0\n",
				"team.go": goLibrary,
			},
		},
		{
			"rust", cargoManifest, `team = { path = "../team" }`,
			[]string{"self.prefixes.iter().any(|p| key.starts_with(p.as_bytes()))", "team::listed(batch, r)"},
			map[string]string{
				cargoManifest: "[package]\nname = 'team'\nversion = '0.1.0'\nedition = '2021'\n" +
					"[dependencies]\nstrandline-tlp = '1'\n",
				"src/lib.rs": "pub fn listed(b: &tlp::Batch, r: &tlp::Record) -> bool { tlp::in_dataset(b.key(r)) }",
			},
		},
	} {
		t.Run(c.language, func(t *testing.T) {
			root, files := t.TempDir(), sdk.Language{Name: c.language}.CompactionProject("mine")
			files[c.buildFile] += c.dependency
			for _, source := range []string{"main.go", "policy.rs"} {
				if text, ok := files[source]; ok {
					files[source] = strings.NewReplacer(c.edits...).Replace(text)
				}
			}
			writeFiles(t, filepath.Join(root, "mine"), files)
			writeFiles(t, filepath.Join(root, "team"), c.library)
			p, err := Open(filepath.Join(root, "mine"))
			if err != nil {
				t.Fatal(err)
			}
			module := build(t, p)
			h, release := h.Share(t.Context(), module)
			defer release()
			listed := parseCase(t, "dataset: [b]\nrecords: [{key: a}, {key: b}]\nexpect: {drop: 1}")
			if err := Check(t.Context(), h, module, *listed); err != nil {
				t.Error(err)
			}
			if c.language == "go" {
				err := Check(t.Context(), h, module, *parseCase(t, "dataset: [b]\nrecords: [{key: panic}]"))
				if !strings.Contains(fmt.Sprint(err), "panic at main.go:") {
					t.Errorf("the panic does not name the project's call: %v", err)
				}
			}
		})
	}
}

func TestUpdateKeepsTheLayoutOfEarlierReleases(t *testing.T) {
	for language, c := range map[string]struct{ old, added string }{
		"go": {"tlp/tlp.go", "tlp/fields.go"}, "rust": {"src/tlp.rs", "src/tlp-testing.rs"},
	} {
		p := Project{Dir: t.TempDir(), Language: sdk.Language{Name: language}}
		writeFiles(t, p.Dir, map[string]string{c.old: "old"})
		if updated, err := p.UpdateSDK(); err != nil || !p.has(c.old+".orig") || !p.has(c.added) || p.has("sdk") {
			t.Errorf("%s: updated %v, %v", language, updated, err)
		}
	}
}
