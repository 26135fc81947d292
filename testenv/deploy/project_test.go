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
	"github.com/strandline-io/strandline/testenv/s3srv"
)

func TestWorkflowsPassActionlint(t *testing.T) {
	workflows, _ := filepath.Glob("../../.github/workflows/*.yml")
	if len(workflows) == 0 {
		t.Fatal("there are no workflows")
	}
	run(t, "", testenv.Tool(t, "actionlint", installValidators), workflows...)
}

// runPytest runs tests with the fixtures of the manual.
func runPytest(t *testing.T, tests string, args ...string) {
	t.Helper()
	pytest, dir := testenv.Tool(t, "pytest", installValidators), t.TempDir()
	check(t, os.WriteFile(dir+"/conftest.py", []byte(read(t, "../../docs/guide/conftest.py")), 0o600))
	check(t, os.WriteFile(dir+"/test_node.py", []byte(tests), 0o600))
	check(t, os.Symlink(binary.Build(t), dir+"/strandline"))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv("no_proxy", "127.0.0.1")
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	run(t, dir, pytest, append(args, "-q")...)
}

func TestPytestFixtureStartsANode(t *testing.T) {
	runPytest(t, `import socket, urllib.request
def test_node(strandline):
    host, port = strandline["kafka"].split(":")
    socket.create_connection((host, int(port))).close()
    assert urllib.request.urlopen(f"http://{strandline['admin']}/readyz").status == 200
`)
}

// The second node would refuse a prefix that the first has used.
const testsOnMinIO = `import os, subprocess, pytest
@pytest.mark.parametrize("attempt", [1, 2])
def test_upload(strandline_on_minio, attempt):
    def run(*args, text=""):
        command = ["strandline", *args, "--admin", strandline_on_minio["admin"]]
        return subprocess.run(command, input=text, text=True, check=True, stdout=subprocess.PIPE).stdout
    run("topic", "create", "orders", "--set", "diskless.enable=true")
    run("topic", "produce", "orders", text="hello")
    assert run("topic", "consume", "orders") == "hello\n"
    shared = os.environ["STRANDLINE_TEST_BUCKET"].partition("?")[0] or "s3://strandline"
    assert shared + "/test-" in run("cluster", "status", "--json")
`

func TestPytestFixtureStartsMinIO(t *testing.T) {
	testenv.Tool(t, "minio", installMinIO)
	t.Setenv("STRANDLINE_TEST_BUCKET", "")
	runPytest(t, testsOnMinIO)
}

func TestPytestFixtureUsesARunningStore(t *testing.T) {
	store := s3srv.StartOwn(t)
	t.Setenv("STRANDLINE_TEST_BUCKET", "s3://shared/ci?region=us-east-1&endpoint="+store.Endpoint)
	t.Setenv("STRANDLINE_S3_ACCESS_KEY", store.AccessKey)
	t.Setenv("STRANDLINE_S3_SECRET_KEY", store.SecretKey)
	runPytest(t, testsOnMinIO, "test_node.py::test_upload[1]")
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
