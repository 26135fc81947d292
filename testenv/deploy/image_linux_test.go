package deploy

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/strandline-io/strandline/testenv"
)

// TestImage builds the Dockerfile's last stage, which pulls nothing, and runs the result in a chroot
// with the image's user, environment and command.
func TestImage(t *testing.T) {
	if os.Getenv("STRANDLINE_SOAK") == "" || os.Geteuid() != 0 {
		t.Skip("the image needs a build without cgo, and root; to run it: set STRANDLINE_SOAK=1")
	}
	dir, tool := t.TempDir(), testenv.Tool(t, "buildah", "apt-get install buildah")
	buildah := func(args ...string) string {
		t.Helper()
		storage := []string{"--root", dir + "/storage", "--runroot", dir + "/run", "--storage-driver", "vfs"}
		return run(t, "../..", tool, append(storage, args...)...)
	}
	run(t, "", files+"image-files", dir+"/build")
	buildah("build", "--pull-never", "--isolation", "chroot",
		"--build-context", "build="+dir+"/build", "--tag", "strandline", ".")
	var image struct {
		OCIv1 struct {
			Config struct {
				User                 string
				Env, Entrypoint, Cmd []string
			}
		}
	}
	check(t, json.Unmarshal([]byte(buildah("inspect", "--type", "image", "localhost/strandline")), &image))
	config, root := image.OCIv1.Config, buildah("mount", buildah("from", "--pull-never", "localhost/strandline"))
	var user syscall.Credential
	_, err := fmt.Sscanf(config.User, "%d:%d", &user.Uid, &user.Gid)
	check(t, err)

	// A container runtime would provide these.
	check(t, os.MkdirAll(root+"/proc/self", 0o755))
	check(t, os.Symlink(config.Entrypoint[0], root+"/proc/self/exe"))
	check(t, os.Mkdir(root+"/dev", 0o755))
	check(t, os.WriteFile(root+"/dev/null", nil, 0o666))
	check(t, os.Chmod(root+"/dev/null", 0o666))
	inImage := func(args ...string) *exec.Cmd {
		return &exec.Cmd{
			Path: config.Entrypoint[0], Args: append([]string{config.Entrypoint[0]}, args...), Dir: "/", Env: config.Env,
			SysProcAttr: &syscall.SysProcAttr{Chroot: root, Credential: &user, Pdeathsig: syscall.SIGKILL},
		}
	}
	out, err := inImage("demo", "--records", "2000").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "all 2000 records") {
		t.Errorf("demo: %v\n%s", err, out)
	}

	s := newSite(t)
	kafka, admin := s.allocate("kafka"), s.allocate("admin")
	serve := inImage(append(config.Cmd, "--kafka-listen", kafka, "--admin-listen", admin)...)
	serve.Stderr = t.Output()
	stdout, err := serve.StdoutPipe()
	check(t, err)
	check(t, serve.Start())
	defer serve.Process.Kill()
	_, err = bufio.NewReader(stdout).ReadString('\n') // the line that reports readiness
	check(t, err)
	s.get(admin+"/readyz", "")
	s.roundTrip(kafka, 1)
	check(t, serve.Process.Signal(syscall.SIGTERM))
	check(t, serve.Wait())
	info, err := os.Stat(filepath.Join(root, "var/lib/strandline/data"))
	check(t, err)
	if owner := info.Sys().(*syscall.Stat_t).Uid; owner != 65532 {
		t.Errorf("the data belongs to user %d", owner)
	}
}
