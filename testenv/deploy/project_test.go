package deploy

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/binary"
)

func TestWorkflowsPassActionlint(t *testing.T) {
	workflows, _ := filepath.Glob("../../.github/workflows/*.yml")
	if len(workflows) == 0 {
		t.Fatal("there are no workflows")
	}
	run(t, "", testenv.Tool(t, "actionlint", installValidators), workflows...)
}

func TestPytestFixtureStartsANode(t *testing.T) {
	pytest, dir := testenv.Tool(t, "pytest", installValidators), t.TempDir()
	const test = `import socket, urllib.request
def test_node(strandline):
    host, port = strandline["kafka"].split(":")
    socket.create_connection((host, int(port))).close()
    assert urllib.request.urlopen(f"http://{strandline['admin']}/readyz").status == 200
`
	check(t, os.WriteFile(dir+"/conftest.py", []byte(read(t, "../../docs/guide/conftest.py")), 0o600))
	check(t, os.WriteFile(dir+"/test_node.py", []byte(test), 0o600))
	check(t, os.Symlink(binary.Build(t), dir+"/strandline"))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv("no_proxy", "127.0.0.1")
	run(t, dir, pytest, "-q")
}

// checkLinks fails for each relative link of a page under dir whose file is missing.
func checkLinks(t *testing.T, dir string) {
	t.Helper()
	link := regexp.MustCompile(`\]\(([\w./-]+)(#[^)]*)?\)`)
	check(t, filepath.WalkDir(dir, func(page string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(page, ".md") {
			return err
		}
		for _, m := range link.FindAllStringSubmatch(read(t, page), -1) {
			if _, err := os.Stat(filepath.Join(filepath.Dir(page), m[1])); err != nil {
				t.Errorf("%s has a dead link: %v", page, err)
			}
		}
		return nil
	}))
}
