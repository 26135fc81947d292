package author

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cespare/xxhash/v2"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/sdk"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/wasm"
)

func writeFiles(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// passesCases builds the project in dir and runs its cases.
func passesCases(t *testing.T, dir string) {
	t.Helper()
	p, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	h, module := openHost(t), build(t, p)
	h.Warn = func(text string) { t.Errorf("a template causes the warning %s", text) }
	cases, err := ReadCases(filepath.Join(dir, sdk.Cases), nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range cases {
		if err := Check(t.Context(), h, module, c); err != nil {
			t.Errorf("%s: %v", c.Name, err)
		}
	}
}

// TestNewCompactionProjects builds Rust without cargo, which the other projects use.
func TestNewCompactionProjects(t *testing.T) {
	for _, l := range sdk.Languages() {
		t.Run(l.Name, func(t *testing.T) {
			p, err := Create(l.Name, plugins.Compaction, filepath.Join(t.TempDir(), "erase"))
			if err != nil || !p.Manifest.Decides(plugins.Compaction) {
				t.Fatalf("%+v, %v", p, err)
			}
			if err := os.RemoveAll(filepath.Join(p.Dir, cargoManifest)); err != nil {
				t.Fatal(err)
			}
			passesCases(t, p.Dir)
		})
	}
}

// rustHarnessTest covers the parts of the unit test host that the templates do not use.
const rustHarnessTest = `
#[test]
fn harness() {
    struct P;
    impl Policy for P {
        fn configure(_: &Settings) -> Result<Self, String> { Ok(P) }
        fn compact(&self, b: &tlp::Batch, out: &mut tlp::Verdicts) -> Result<(), String> {
            let r = b.record(0);
            let listed = tlp::in_dataset(b.value(r));
            let seen = format!("{} {} {} {} {}", r.key_hash, b.newer(r), r.attributes, b.topic(), listed);
            out.replace_value(0, seen.as_bytes(), 2);
            out.replace_headers(0, b.headers(r).skip(1), 2);
            if let tlp::Field::List(mut all) = b.field(r, 1) {
                out.set_field(0, 0, all.next().unwrap(), 2);
                out.set_field(0, 1, tlp::Field::Text(&tlp::lookup(&b.field(r, 0).key().unwrap()).unwrap()), 2);
                out.remove_field(0, 2, 2);
            }
            Ok(())
        }
    }
    let mut r = tlp::testing::TestRecord::new("%s", "value");
    (r.newer, r.headers) = (7, vec![("a".into(), "1".into()), ("b".into(), "2".into())]);
    use tlp::{testing::{TestEdit::*, TestField::*}, Field::*};
    r.fields = vec![One(Int(-4)), Many(vec![Float(1.5), Text("b")])];
    let mut batch = tlp::testing::TestBatch::new([r.clone()]);
    batch.values = vec![("-4".into(), "four".into())];
    (batch.head.value_prefix, batch.dataset) = (3, vec!["val".into()]);
    let v = &batch.compact(&P).unwrap()[0];
    assert_eq!((v.replaced, v.reason, &v.headers[..]), (true, 2, &r.headers[1..]));
    assert_eq!(v.edits, [(0, Set(Float(1.5))), (1, Set(Text("four"))), (2, Remove)]);
    assert_eq!(String::from_utf8_lossy(&v.value), "%d 7 32 test true");
}
`

// TestNewProjectsPassTheirUnitTests needs only one Go project, because the Go templates are also
// packages of this module.
func TestNewProjectsPassTheirUnitTests(t *testing.T) {
	for _, c := range []struct {
		language string
		kind     plugins.Kind
		command  []string
		want     string
	}{
		{"go", plugins.Compaction, []string{"go", "test", "-vet=off", "."}, "ok"},
		{"rust", plugins.Retention, []string{"cargo", "test", "--offline"}, "2 passed"},
		{"rust", plugins.Compaction, []string{"cargo", "test", "--offline"}, "2 passed"},
	} {
		t.Run(c.language+"/"+string(c.kind), func(t *testing.T) {
			if _, err := exec.LookPath(c.command[0]); err != nil {
				testenv.Missing(t, c.command[0], installRust)
			}
			p, err := Create(c.language, c.kind, filepath.Join(t.TempDir(), "keep"))
			if err != nil {
				t.Fatal(err)
			}
			if c.language == "rust" {
				key := strings.Repeat("key", 26)
				source, _ := os.ReadFile(filepath.Join(p.Dir, p.Language.Source))
				source = fmt.Appendf(source, rustHarnessTest, key, xxhash.Sum64String(key))
				writeFiles(t, p.Dir, map[string]string{p.Language.Source: string(source)})
			}
			cmd := exec.CommandContext(t.Context(), c.command[0], c.command[1:]...)
			cmd.Dir, cmd.Env = p.Dir, append(os.Environ(), "GOFLAGS=", "GOWORK=off")
			if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), c.want) {
				t.Errorf("%v: %s", err, out)
			}
		})
	}
}

func TestGoTimeZonesAndTemplates(t *testing.T) {
	module := build(t, create(t, "go", "calendar", filepath.Join("testdata", "calendar")))
	c := parseCase(t, "now: 2028-02-29T15:00:00Z\nsegments: [{age: 1s}, {timestamp: '2028-03-01T00:00:00+09:00'}]\nexpect: {expire: 0}")
	if err := Check(t.Context(), openHost(t), module, *c); err != nil {
		t.Error(err)
	}
}

func TestCargoProjectWithDependency(t *testing.T) {
	dir, files := t.TempDir(), sdk.Language{Name: "rust", Source: "policy.rs"}.Project("keep")
	files["src/lib.rs"] = strings.Replace(files["policy.rs"], "86_400_000", "units::DAY", 1)
	delete(files, "policy.rs")
	files[cargoManifest] = strings.Replace(files[cargoManifest], `path = "policy.rs"`, `name = "renamed"`, 1) + `units = { path = "units" }`
	files["units/Cargo.toml"] = "[package]\nname = 'units'\nversion = '0.1.0'\n[lib]\ncrate-type = ['rlib', 'cdylib']\n"
	files["units/src/lib.rs"] = "pub const DAY: i64 = 86_400_000;"
	writeFiles(t, dir, files)
	passesCases(t, dir)
}

// rejectsWrongTypes checks that the reader policy names a setting that has the wrong type.
func rejectsWrongTypes(t *testing.T, h Host, module []byte) {
	t.Helper()
	for _, s := range []settings{{"flag": "true"}, {"numbers": 1}, {"numbers": []any{1, "2"}}, {"words": []any{[]string{"a"}}}} {
		err := Check(t.Context(), h, module, Case{Settings: s})
		for name := range s {
			if plugins.ClassOf(err) != plugins.Config || !strings.Contains(err.Error(), name) {
				t.Errorf("%v: %v", s, err)
			}
		}
	}
}

// readsStorage checks that the reader policy receives Pass.Storage with abi_minor 1 only.
func readsStorage(t *testing.T, h Host, module []byte, m plugins.Manifest) {
	t.Helper()
	pass := parseCase(t, "partition: {topic_bytes: 5GiB, free_disk_bytes: 7}\nsegments: [{}]").pass()
	for minor, storage := range []*plugins.Storage{nil, {TopicBytes: 5 << 30, FreeDiskBytes: 7}} {
		m.ABIMinor = minor
		module, err := wasm.SetManifest(module, m)
		if err != nil {
			t.Fatal(err)
		}
		seen := *pass
		seen.Storage = storage
		want := reader{}.retain(&seen)
		run(t, h, module, "", func(r *wasm.Run) {
			if got, err := r.Retain(pass); err != nil || got[0].Arg != le.Uint32(want[len(want)-4:]) {
				t.Errorf("abi_minor %d: got %+v, %v, want % x", minor, got, err, want)
			}
		})
	}
}
