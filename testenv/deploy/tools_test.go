package deploy

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/binary"
)

const (
	installValidators = "run .ci/validators DIR and add DIR/bin to PATH"
	installMinIO      = "install minio-server from conda-forge"
)

func run(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	// Go's test cache sees the directories that this process lists, but not what the tool reads.
	for _, inputs := range []string{files, "testdata"} {
		check(t, filepath.WalkDir(inputs, func(_ string, _ os.DirEntry, err error) error { return err }))
	}
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return strings.TrimSpace(string(out))
}

func TestKubernetesSchema(t *testing.T) {
	out := run(t, files, testenv.Tool(t, "kubernetes-validate", installValidators), "--strict", "kubernetes.yaml")
	// An unknown kind only causes a warning.
	if strings.Count(out, " passed ") != strings.Count(read(t, files+"kubernetes.yaml"), "\nkind:") {
		t.Errorf("not every resource was validated:\n%s", out)
	}
}

func TestSystemdSchema(t *testing.T) {
	analyze, file := testenv.Tool(t, "systemd-analyze", "apt-get install systemd"), filepath.Join(t.TempDir(), "strandline.service")
	unit := strings.ReplaceAll(read(t, files+"strandline.service"), "/usr/local/bin/strandline", binary.Build(t))
	check(t, os.WriteFile(file, []byte(unit), 0o600))
	// An unknown directive only causes a warning, which starts with the file and line.
	if out := run(t, "", analyze, "verify", file); strings.Contains(out, "strandline.service:") {
		t.Error(out)
	}
}

func TestArchiveRunsTheDemoOutsideTheCheckout(t *testing.T) {
	dir := t.TempDir()
	run(t, "", "../../.ci/dist", dir, runtime.GOOS+"/"+runtime.GOARCH)
	sum, archive, _ := strings.Cut(strings.TrimSpace(read(t, dir+"/SHA256SUMS")), "  ")
	if got := fmt.Sprintf("%x", sha256.Sum256([]byte(read(t, dir+"/"+archive)))); got != sum {
		t.Errorf("the checksum is %s, but SHA256SUMS has %s", got, sum)
	}
	run(t, dir, "tar", "-xzf", archive)
	dir += "/" + strings.TrimSuffix(archive, ".tar.gz")
	if version := strings.Fields(run(t, dir, "./strandline", "version"))[1]; !strings.Contains(archive, strings.Trim(version, "()")) {
		t.Errorf("%s contains version %s", archive, version)
	}
	checkLinks(t, dir)
	for file, want := range map[string]string{"LICENSE": "Apache", "THIRD_PARTY_LICENSES": "wazero authors", "docs/deploy/strandline.service": "ExecStart"} {
		if !strings.Contains(read(t, dir+"/"+file), want) {
			t.Errorf("%s lacks %q", file, want)
		}
	}
	if out := run(t, dir, "./strandline", "demo", "--records", "2000"); !strings.Contains(out, "all 2000 records") {
		t.Error(out)
	}
}
