package deploy

// What systemd, a container engine and a terminal expect of the process.

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/certs"
)

// program returns a command that ends with the test.
func program(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), binary.Build(t), args...)
	cmd.Dir = t.TempDir()
	binary.DieWithParent(cmd)
	t.Cleanup(func() { cmd.Wait() })
	return cmd
}

func serveOnFreePorts(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	ports := []string{"serve", "--kafka-listen=127.0.0.1:0", "--admin-listen=127.0.0.1:0"}
	return program(t, append(ports, args...)...)
}

// notifySocket stands in for systemd, for the processes that the test starts later.
func notifySocket(t *testing.T) *net.UnixConn {
	t.Helper()
	name := fmt.Sprintf("@strandline-%d-%s", os.Getpid(), t.Name())
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: name})
	check(t, err)
	t.Cleanup(func() { socket.Close() })
	check(t, socket.SetReadDeadline(time.Now().Add(2*time.Minute))) // only ends a test that would hang
	t.Setenv("NOTIFY_SOCKET", name)
	return socket
}

func TestSystemdIsToldWhenTheNodeIsReady(t *testing.T) {
	if kind := directive(t, read(t, files+"strandline.service"), "Type="); kind != "notify" {
		t.Errorf("a unit of type %s does not wait for the node", kind)
	}
	socket, admin := notifySocket(t), newSite(t).allocate("admin")
	check(t, serveOnFreePorts(t, "--admin-listen", admin).Start())
	for message := make([]byte, 1024); !strings.HasPrefix(string(message), "READY=1\n"); {
		_, err := socket.Read(message)
		check(t, err)
	}
	run(t, "", binary.Build(t), "health", "--admin-listen", admin)
}

func TestOnlyInvalidSettingsEndSystemdsRestarts(t *testing.T) {
	final, err := strconv.Atoi(directive(t, read(t, files+"strandline.service"), "RestartPreventExitStatus="))
	check(t, err)
	typo := filepath.Join(t.TempDir(), "strandline.yaml")
	check(t, os.WriteFile(typo, []byte("buckt: memory\n"), 0o600))
	wantStatus := func(want int, args ...string) {
		t.Helper()
		cmd := serveOnFreePorts(t, args...)
		out, _ := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != want {
			t.Errorf("%s: %s, want status %d\n%s", args, cmd.ProcessState, want, out)
		}
	}
	t.Setenv("NOTIFY_SOCKET", "")
	wantStatus(2, "--config", typo)
	notifySocket(t)
	wantStatus(final, "--config", typo)
	wantStatus(final, "--no-such-flag")
	wantStatus(2, "--admin-token-file", t.TempDir()+"/not-mounted-yet")
}

func TestHangUpDuringTheStartIsHarmless(t *testing.T) {
	// Reading the configuration from a pipe holds the start until the test has sent the signal.
	config := filepath.Join(t.TempDir(), "strandline.yaml")
	check(t, syscall.Mkfifo(config, 0o600))
	node := serveOnFreePorts(t, "--config", config)
	stdout, err := node.StdoutPipe()
	check(t, err)
	check(t, node.Start())
	var pipe *os.File
	await.Success(t, "the node opens its configuration", func() (err error) {
		pipe, err = os.OpenFile(config, os.O_WRONLY|syscall.O_NONBLOCK, 0)
		return err
	})
	check(t, node.Process.Signal(syscall.SIGHUP))
	check(t, pipe.Close())
	_, err = bufio.NewReader(stdout).ReadString('\n') // the line that reports readiness
	check(t, err)
	check(t, node.Process.Signal(syscall.SIGHUP))
	check(t, node.Process.Signal(syscall.SIGTERM))
	check(t, node.Wait())
}

func TestNodeStopsWithItsTerminal(t *testing.T) {
	window, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	check(t, err)
	check(t, unix.IoctlSetPointerInt(int(window.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(window.Fd()), unix.TIOCGPTN)
	check(t, err)
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	check(t, err)
	node := serveOnFreePorts(t)
	node.Stdout = terminal
	node.SysProcAttr.Setsid, node.SysProcAttr.Setctty, node.SysProcAttr.Ctty = true, true, 1
	check(t, node.Start())
	check(t, terminal.Close())
	_, err = bufio.NewReader(window).ReadString('\n')
	check(t, err)
	check(t, window.Close())
	hung := time.AfterFunc(2*time.Minute, func() { node.Process.Kill() })
	defer hung.Stop()
	check(t, node.Wait())
}

// healthCheck runs the image's check, with pid in the place of the container's first process.
func healthCheck(t *testing.T, pid int) (string, error) {
	t.Helper()
	image := read(t, "../../Dockerfile")
	_, line, _ := strings.Cut(directive(t, image, "HEALTHCHECK "), " CMD ")
	var args []string
	check(t, json.Unmarshal([]byte(line), &args))
	if directive(t, image, "ENTRYPOINT ") != `["`+args[0]+`"]` || args[len(args)-1] != "1" {
		t.Fatalf("the health check is %q", args)
	}
	args[len(args)-1] = strconv.Itoa(pid)
	out, err := program(t, args[1:]...).CombinedOutput()
	return string(out), err
}

func TestImageHealthCheckFindsTheNode(t *testing.T) {
	tokens := filepath.Join(t.TempDir(), "tokens")
	check(t, os.WriteFile(tokens, []byte(token), 0o600))
	cert, key := certs.New(t).Issue("admin")
	withTokens := "--admin-token-file=" + tokens
	withTLS := "--admin-tls-cert-file=" + cert + " --admin-tls-key-file=" + key
	s := newSite(t)
	for name, flags := range map[string]string{
		"plain":          "",
		"tokens":         withTokens,
		"TLS":            withTLS,
		"TLS and tokens": withTLS + " " + withTokens,
		"probes":         withTLS + " --admin-probes-listen=" + s.allocate("probes listener"),
	} {
		t.Run(name, func(t *testing.T) {
			node := serveOnFreePorts(t, strings.Fields(flags+" --admin-listen "+s.allocate(name))...)
			stdout, err := node.StdoutPipe()
			check(t, err)
			check(t, node.Start())
			_, err = bufio.NewReader(stdout).ReadString('\n')
			check(t, err)
			if out, err := healthCheck(t, node.Process.Pid); err != nil || out != "ready\n" {
				t.Errorf("%v: %s", err, out)
			}
		})
	}
}

func TestImageHealthCheckFailsUnlessTheNodeIsReady(t *testing.T) {
	unready := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprint(w, `{"status": "unavailable"}`)
	}))
	defer unready.Close()
	t.Setenv("STRANDLINE_ADMIN_LISTEN", unready.Listener.Addr().String())

	// A shell that waits stands in for an init process, whose arguments end with the container's command.
	checkBehindInit := func(command string) (string, error) {
		args := append([]string{"-c", "echo; read line"}, strings.Fields(command)...)
		shell := exec.CommandContext(t.Context(), "sh", args...)
		stdin, err := shell.StdinPipe()
		check(t, err)
		stdout, err := shell.StdoutPipe()
		check(t, err)
		check(t, shell.Start())
		defer shell.Wait()
		defer stdin.Close()
		_, err = bufio.NewReader(stdout).ReadString('\n')
		check(t, err)
		return healthCheck(t, shell.Process.Pid)
	}
	for _, command := range []string{"/usr/local/bin/strandline serve", "wrapper --user strandline start"} {
		if out, err := checkBehindInit(command); err == nil || !strings.Contains(out, "is not ready") {
			t.Errorf("%s: %v: %s", command, err, out)
		}
	}
	if out, err := checkBehindInit("/usr/local/bin/strandline bucket copy --follow"); err != nil {
		t.Errorf("a container without a node is unhealthy: %v: %s", err, out)
	}
	unready.Close()
	out, err := checkBehindInit("strandline serve")
	if err == nil || !strings.Contains(out, "refused") || !strings.Contains(out, "--admin-listen") {
		t.Errorf("without a listener: %v: %s", err, out)
	}
}

func TestAnotherUsersDirectoryIsExplained(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("running the node as another user needs root")
	}
	top, err := os.MkdirTemp("", "strandline-owner-") //nolint:usetesting // t.TempDir keeps other users out
	check(t, err)
	t.Cleanup(func() { os.RemoveAll(top) })
	check(t, os.Chmod(top, 0o755))
	run(t, top, "cp", binary.Build(t), "strandline")
	check(t, os.Chmod(top+"/strandline", 0o755))
	for name, c := range map[string]struct{ prepare, next string }{
		"volume":  {"mkdir -m 755 DIR", "chown 65532:65532 DIR"},
		"private": {"mkdir -m 700 DIR", "find -H DIR -maxdepth 0 -empty -exec chown 65532:65532 {} +"},
		"home":    {"mkdir -m 700 DIR DIR/other", "find -H DIR -maxdepth 0 -empty -exec chown 65532:65532 {} +"},
		"shared":  {"mkdir -m 755 DIR DIR/other", "mkdir -p DIR/data && chown 65532:65532 DIR/data"},
		"used":    {"mkdir -m 755 DIR DIR/data", "chown -R 65532:65532 DIR/data"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(top, name)
			serve := func() *exec.Cmd {
				cmd := serveOnFreePorts(t, "--data-dir", dir+"/data")
				if name == "volume" { // as in the manual's docker run line
					cmd.Args = append(cmd.Args, "--bucket", "dir:"+dir+"/bucket")
				}
				cmd.Path, cmd.Dir = top+"/strandline", top
				cmd.SysProcAttr.Credential = &syscall.Credential{Uid: 65532, Gid: 65532}
				return cmd
			}
			run(t, "", "sh", "-c", strings.ReplaceAll(c.prepare, "DIR", dir))
			refused := serve()
			out, err := refused.CombinedOutput()
			if refused.Process == nil {
				t.Skipf("another user cannot run programs in the temporary directory: %v", err)
			}
			refusal, next, _ := strings.Cut(strings.TrimSpace(string(out)), "\nnext: ")
			if next != strings.ReplaceAll(c.next, "DIR", dir) || !strings.Contains(refusal, "runs as user 65532") ||
				!strings.Contains(refusal, "belongs to user 0") {
				t.Fatalf("the refusal is %s", out)
			}
			run(t, "", "sh", "-c", next)
			if name == "home" { // it must stay with its owner
				run(t, "", "sh", "-c", "test $(stat -c %u "+dir+") = 0")
				return
			}
			node := serve()
			stdout, err := node.StdoutPipe()
			check(t, err)
			check(t, node.Start())
			_, err = bufio.NewReader(stdout).ReadString('\n')
			check(t, err)
		})
	}
}
