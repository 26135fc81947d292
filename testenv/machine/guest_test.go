package machine

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/binary"
)

// patience only ends a step that would hang. An emulated guest on a busy host is very slow.
const patience = 20 * time.Minute

var pause = flag.Bool("pause", false, "after a failed step, keep the guest running and accept commands for it")

// The values of guest.init.
const (
	bare    = "bare" // only the agent, which boots several times faster
	systemd = "systemd"
)

// guest is a virtual machine without a network device. Its disks outlast its boots.
type guest struct {
	disks
	dir    string
	init   string
	memory string
	shift  int      // an emulated instruction takes 2^shift ns
	spare  []string // the images of /dev/vdc and so on
	logs   string   // a script whose output explains a failure

	// The current boot.
	qemu   *exec.Cmd
	exited chan struct{}
	agent  *http.Client
}

// newGuest returns a machine that is switched off.
func newGuest(t *testing.T, init, memory string) *guest {
	t.Helper()
	g := &guest{disks: prepare(t), dir: t.TempDir(), init: init, memory: memory}
	host(t, "qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", g.root, g.dir+"/root.qcow2")
	t.Cleanup(func() {
		if g.qemu == nil {
			return
		}
		g.cutPower()
		if t.Failed() {
			console, _ := os.ReadFile(g.dir + "/console")
			t.Logf("the end of the console:\n%s", console[max(0, len(console)-4000):])
		}
	})
	return g
}

// addDisk fills a new disk with a command, which gets the image as its last argument. It returns the device.
func (g *guest) addDisk(t *testing.T, mkfs ...string) string {
	t.Helper()
	device := fmt.Sprintf("vd%c", 'c'+len(g.spare))
	image := g.dir + "/" + device
	host(t, "truncate", "--size=512M", image)
	host(t, mkfs[0], append(mkfs[1:], image)...)
	g.spare = append(g.spare, image)
	return "/dev/" + device
}

func hasKVM() bool {
	kvm, err := os.OpenFile("/dev/kvm", os.O_RDWR, 0)
	return err == nil && kvm.Close() == nil
}

func (g *guest) arguments() []string {
	// The emulated clock counts instructions, and follows real time only while the guest is idle.
	// Leases and probes therefore behave as on a slow computer, whatever the host's load.
	// The CPU has CRC-32C and AES, but no AVX, which is slower to emulate than the code that it replaces.
	args := strings.Fields(fmt.Sprint("-accel tcg -cpu Westmere -icount shift=", g.shift))
	if hasKVM() {
		args = strings.Fields("-accel kvm -cpu host -smp 2")
	}
	// The kernel has the driver of the root disk, NVMe, built in, so it needs no initramfs. The second
	// and third lines skip self-tests, calibration and hardening, which take long to emulate.
	const kernel = "root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet panic=-1 lsm=apparmor systemd.setenv=GOGC=400 " +
		"cryptomgr.notests no_timer_check nowatchdog tsc=reliable mitigations=off init_on_alloc=0 " +
		"initcall_blacklist=ftrace_check_for_weak_functions,trace_eval_init,tracer_init_tracefs "
	const init = `init=/bin/sh -- -c "mount -n -t devtmpfs dev /dev; /sbin/modprobe -a virtio_blk virtio_console; ` +
		`mount -n -o ro /dev/vda /mnt; exec /mnt/init %s"`
	args = append(args, "-kernel", g.kernel, "-append", kernel+fmt.Sprintf(init, g.init))
	args = append(args, strings.Fields("-nodefaults -no-reboot -display none -nic none -device virtio-rng")...)
	args = append(args, "-m", g.memory)
	// cache=unsafe omits only the host's fsync. The host's page cache survives the end of QEMU.
	args = append(args,
		"-serial", "file:"+g.dir+"/console",
		"-chardev", "socket,id=agent,path="+g.dir+"/port",
		"-device", "virtio-serial,max_ports=2", "-device", "virtserialport,chardev=agent",
		"-drive", "if=none,id=root,format=qcow2,cache=unsafe,file="+g.dir+"/root.qcow2",
		"-device", "nvme,drive=root,serial=root",
		"-drive", "if=virtio,format=raw,readonly=on,file="+g.files,
		"-drive", "if=virtio,format=raw,readonly=on,file="+g.tools)
	for _, image := range g.spare {
		args = append(args, "-drive", "if=virtio,format=raw,cache=unsafe,file="+image)
	}
	return args
}

// boot starts the machine and waits for its agent.
func (g *guest) boot(t *testing.T) {
	t.Helper()
	defer logSlow(t, "boot", time.Now())
	listener, err := net.Listen("unix", g.dir+"/port")
	check(t, err)
	defer listener.Close()
	qemu, exited := exec.Command("qemu-system-x86_64", g.arguments()...), make(chan struct{})
	qemu.Stderr = os.Stderr
	binary.DieWithParent(qemu)
	check(t, qemu.Start())
	g.qemu, g.exited = qemu, exited
	go func() {
		qemu.Wait()
		listener.Close()
		close(exited)
	}()
	port, err := listener.Accept()
	check(t, err)

	var used atomic.Bool
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
		if used.Swap(true) {
			return nil, errors.New("the guest has stopped")
		}
		return port, nil
	}
	g.agent = &http.Client{Transport: transport}
	_, err = g.try(t.Context(), "true")
	check(t, err)
}

// cutPower kills QEMU, which loses all that the guest has not written to its disks.
func (g *guest) cutPower() {
	g.qemu.Process.Kill()
	<-g.exited
}

// reboot has systemd stop the machine, and starts it again.
func (g *guest) reboot(t *testing.T) {
	t.Helper()
	g.try(t.Context(), "systemctl reboot") // the agent may stop before it answers
	select {
	case <-g.exited:
	case <-time.After(patience):
		t.Fatal("the guest did not stop")
	}
	g.boot(t)
}

// try runs a script as root, which stops at the first command that fails, and returns its output.
// A process that outlives the script must redirect its output.
func (g *guest) try(ctx context.Context, script string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://guest/run", strings.NewReader(script))
	if err != nil {
		return "", err
	}
	return body(g.agent.Do(request))
}

// body returns the text of a response, and an error unless its status is 200.
func body(response *http.Response, err error) (string, error) {
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	out, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("status %d: %s", response.StatusCode, out)
	}
	return strings.TrimSpace(string(out)), err
}

// run is like try, but the script must succeed.
func (g *guest) run(t *testing.T, script string) string {
	t.Helper()
	defer logSlow(t, script, time.Now())
	out, err := g.try(t.Context(), script)
	if err != nil {
		g.fail(t, "%s\n%v", script, err)
	}
	return out
}

// logSlow shows the progress of a test, by the steps that took long.
func logSlow(t *testing.T, step string, began time.Time) {
	t.Helper()
	if took := time.Since(began); took > 5*time.Second {
		first, _, _ := strings.Cut(strings.TrimSpace(step), "\n")
		t.Logf("%s: %s", took.Round(time.Second), first)
	}
}

// expect runs a script whose output must contain each of the texts.
func (g *guest) expect(t *testing.T, script string, texts ...string) {
	t.Helper()
	out := g.run(t, script)
	for _, text := range texts {
		if !strings.Contains(out, text) {
			g.fail(t, "%s\nthe output lacks %q:\n%s", script, text, out)
		}
	}
}

// await polls until try succeeds. Its pauses grow, because each attempt slows the guest.
func (g *guest) await(t *testing.T, what string, try func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	began := time.Now()
	defer logSlow(t, what, began)
	var last error
	for err := try(ctx); err != nil; err = try(ctx) {
		if ctx.Err() != nil {
			g.fail(t, "gave up waiting for %s: %v", what, cmp.Or(last, err))
			return
		}
		last = err
		select {
		case <-g.exited:
			t.Fatalf("the guest stopped while the test waited for %s: %v", what, err)
		case <-time.After(min(50*time.Millisecond+time.Since(began)/2, 10*time.Second)):
		}
	}
}

// awaitScript repeats a script until it succeeds.
func (g *guest) awaitScript(t *testing.T, script string) {
	t.Helper()
	g.await(t, script, func(ctx context.Context) error {
		_, err := g.try(ctx, script)
		return err
	})
}

// fail ends the test. With -pause it continues instead, once the developer has looked around.
func (g *guest) fail(t *testing.T, format string, args ...any) {
	t.Helper()
	if logs, _ := g.try(t.Context(), "set +e; "+g.logs+"\ntrue"); logs != "" {
		t.Log(logs)
	}
	if !*pause {
		t.Fatalf(format, args...)
	}
	t.Errorf(format, args...)
	resume := make(chan struct{})
	mux := http.NewServeMux()
	mux.HandleFunc("/resume", func(http.ResponseWriter, *http.Request) { close(resume) })
	mux.HandleFunc("/run", func(w http.ResponseWriter, r *http.Request) {
		script, _ := io.ReadAll(r.Body)
		out, err := g.try(r.Context(), string(script))
		if err != nil {
			out = err.Error()
		}
		fmt.Fprintln(w, out)
	})
	listener, err := net.Listen("unix", g.dir+"/shell")
	check(t, err)
	defer listener.Close()
	go http.Serve(listener, mux)
	t.Logf("paused: curl --unix-socket %s guest/run --data-binary SCRIPT, or guest/resume", listener.Addr())
	<-resume
}

// dial connects to a TCP address as a process in the guest would.
func (g *guest) dial(ctx context.Context, _, address string) (net.Conn, error) {
	near, far := net.Pipe()
	request, err := http.NewRequest(http.MethodPost, "http://guest/dial?address="+address, far)
	if err != nil {
		return nil, err
	}
	// The context limits only the dialing, and so cannot be that of the request.
	defer context.AfterFunc(ctx, func() { far.Close() })()
	response, err := g.agent.Do(request) //nolint:bodyclose // closed when the connection ends
	if err != nil || response.StatusCode != http.StatusOK {
		far.Close()
		_, err = body(response, err)
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	go func() {
		io.Copy(far, response.Body)
		far.Close()
		response.Body.Close()
	}()
	return near, nil
}

// get returns the body of a URL in the guest.
func (g *guest) get(ctx context.Context, url string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	transport := &http.Transport{DialContext: g.dial, DisableKeepAlives: true, DisableCompression: true}
	client := http.Client{Transport: transport}
	return body(client.Do(request))
}
