package machine

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
)

const repository = "../.."

// scratch holds what the tests of one run share.
var scratch string

func TestMain(m *testing.M) {
	m.Run()
	os.RemoveAll(scratch)
}

// disks are the paths of what every guest starts from. No guest changes them.
type disks struct{ kernel, root, tools, files string }

var shared struct {
	once sync.Once
	disks
}

// prepare skips the test unless it was asked for, and builds the disks that do not exist yet.
func prepare(t *testing.T) disks {
	t.Helper()
	if os.Getenv("STRANDLINE_TEST_MACHINE") == "" {
		t.Skip("this test boots a virtual machine; to run it: make machine")
	}
	shared.once.Do(func() {
		requireHost(t)
		root, tools := cached(t, "build-root"), cached(t, "build-tools")
		shared.disks = disks{root + "/kernel", root + "/root.img", tools + "/tools.img", buildFiles(t)}
	})
	if shared.root == "" {
		t.Fatal("the guest's disks could not be built: see the first failure")
	}
	return shared.disks
}

func requireHost(t *testing.T) {
	t.Helper()
	var missing []string
	if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" {
		missing = append(missing, "Linux on amd64")
	}
	if os.Geteuid() != 0 {
		missing = append(missing, "root, to build the guest's disks and an image")
	}
	for _, tool := range [][2]string{
		{"qemu-system-x86_64", "apt-get install qemu-system-x86"},
		{"qemu-img", "apt-get install qemu-utils"},
		{"mmdebstrap", "apt-get install mmdebstrap"},
		{"mke2fs", "apt-get install e2fsprogs"},
		{"mkfs.xfs", "apt-get install xfsprogs"},
		{"xz", "apt-get install xz-utils"},
		{"zstd", "apt-get install zstd"},
		{"buildah", "apt-get install buildah"},
		{"micromamba", "see mamba.readthedocs.io"},
	} {
		if _, err := exec.LookPath(tool[0]); err != nil {
			missing = append(missing, tool[0]+": "+tool[1])
		}
	}
	if len(missing) > 0 {
		t.Fatalf("this machine lacks:\n%s", strings.Join(missing, "\n"))
	}
}

// cached returns the directory that a script in testdata has filled. It runs each version of a script once.
func cached(t *testing.T, script string) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	check(t, err)
	version := sha256.Sum256([]byte(read(t, "testdata/"+script)))
	dir := filepath.Join(cache, "strandline-machine", fmt.Sprintf("%s-%x", script, version[:6]))
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	t.Logf("testdata/%s downloads the guest's packages into %s, which takes a few minutes", script, dir)
	check(t, os.MkdirAll(filepath.Dir(dir), 0o755))
	partial, err := os.MkdirTemp(filepath.Dir(dir), "partial-") //nolint:usetesting // it is renamed into the cache
	check(t, err)
	// A failed build may have left mounts in it.
	defer exec.Command("rm", "-rf", "--one-file-system", partial).Run()
	host(t, "testdata/"+script, partial)
	check(t, os.Rename(partial, dir))
	return dir
}

// buildFiles writes the disk that the guest mounts at /mnt. It has the agent, the scripts of testdata,
// the output of image-files in build, and in checkout the files that a deployment needs. The program is
// there too, as in an unpacked archive.
func buildFiles(t *testing.T) string {
	t.Helper()
	var err error
	scratch, err = os.MkdirTemp("", "strandline-machine-") //nolint:usetesting // all tests share it
	check(t, err)
	tree := scratch + "/tree"
	check(t, os.CopyFS(tree, os.DirFS("testdata")))
	host(t, "env", "CGO_ENABLED=0", "go", "build", "-ldflags=-s", "-o", tree+"/agent", "./internal/agent")
	host(t, repository+"/docs/deploy/image-files", tree+"/build")
	check(t, os.CopyFS(tree+"/checkout/docs/deploy", os.DirFS(repository+"/docs/deploy")))
	// The guest must not start from the secrets of this checkout's own Compose project.
	check(t, os.RemoveAll(filepath.Join(tree, "checkout/docs/deploy", ".env")))
	check(t, os.CopyFS(tree+"/checkout/.ci", os.DirFS(repository+"/.ci")))
	for _, name := range []string{".dockerignore", "Dockerfile", "LICENSE", "NOTICE", "go.mod", "go.sum"} {
		host(t, "cp", repository+"/"+name, tree+"/checkout")
	}
	check(t, os.Link(tree+"/build/image/root/usr/local/bin/strandline", tree+"/checkout/strandline"))
	host(t, "mke2fs", "-q", "-t", "ext4", "-O", "^has_journal", "-d", tree, scratch+"/files.img", "1G")
	return scratch + "/files.img"
}

// host runs a program on this machine.
func host(t *testing.T, program string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, name string) string {
	t.Helper()
	content, err := os.ReadFile(name)
	check(t, err)
	return string(content)
}
