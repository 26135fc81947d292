// Package pgsrv runs a private PostgreSQL server on loopback, for tests and `make cluster`.
package pgsrv

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/strandline-io/strandline/testenv/binary"
)

// ErrNotInstalled reports that PostgreSQL's server programs were not found.
var ErrNotInstalled = errors.New("PostgreSQL is not installed: put initdb on PATH, or run apt-get install postgresql")

// Server is a PostgreSQL server in a temporary directory.
type Server struct {
	Addr     string // host:port
	bin, dir string
	user     *syscall.Credential // PostgreSQL does not run as root
	running  *exec.Cmd
	exited   chan struct{}
}

// Start returns a server that stops when the test ends. Without PostgreSQL it skips the test, unless
// STRANDLINE_TEST_POSTGRES is set.
func Start(t testing.TB) *Server {
	t.Helper()
	s, err := New(t.Context())
	if errors.Is(err, ErrNotInstalled) && os.Getenv("STRANDLINE_TEST_POSTGRES") == "" {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

// New creates a database and starts its server. The caller must call Close.
func New(ctx context.Context) (s *Server, err error) {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb") // the pattern is valid
	if path, err := exec.LookPath("initdb"); err == nil {
		found = append(found, path)
	}
	if len(found) == 0 {
		return nil, ErrNotInstalled
	}
	s = &Server{bin: filepath.Dir(found[len(found)-1])}
	if s.dir, err = os.MkdirTemp("", "strandline-postgres-"); err != nil {
		return nil, err
	}
	if err := s.create(ctx, s.initialize); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// StartStandby returns a copy of s that streams its log through addr, which is that of s or of a proxy. It stops when
// the test ends.
func (s *Server) StartStandby(t testing.TB, addr string) *Server {
	t.Helper()
	dir, err := os.MkdirTemp("", "strandline-standby-") //nolint:usetesting // the server's user must reach it
	if err != nil {
		t.Fatal(err)
	}
	standby := &Server{bin: s.bin, dir: dir}
	t.Cleanup(standby.Close)
	err = standby.create(t.Context(), func(ctx context.Context) error {
		initdb, err := filepath.EvalSymlinks(s.bin + "/initdb") // PATH can have links to only some of the programs
		if err != nil {
			return err
		}
		source := "postgres://postgres@" + addr + "?sslmode=disable"
		return standby.run(ctx, filepath.Dir(initdb)+"/pg_basebackup", "-D", "data", "-d", source,
			"--write-recovery-conf", "--checkpoint=fast", "--no-sync", "--no-manifest")
	})
	if err != nil {
		t.Fatal(err)
	}
	return standby
}

// create starts a server on the data directory that initialize makes.
func (s *Server) create(ctx context.Context, initialize func(context.Context) error) (err error) {
	const nobody = 65534
	if os.Geteuid() == 0 {
		s.user = &syscall.Credential{Uid: nobody, Gid: nobody}
		if err := os.Chown(s.dir, nobody, nobody); err != nil {
			return err
		}
	}
	if err := initialize(ctx); err != nil {
		return err
	}
	if s.Addr, err = FreeAddr(ctx); err != nil {
		return err
	}
	return s.Resume(ctx)
}

// empty is a tar archive of a new data directory. Extracting it takes a tenth of the time of initdb.
var empty struct { //nolint:gochecknoglobals // shared by the tests of a process
	sync.Mutex
	archive []byte
}

// initialize creates the data directory.
func (s *Server) initialize(ctx context.Context) error {
	empty.Lock()
	defer empty.Unlock()
	if empty.archive != nil {
		extract := s.command(ctx, "tar", "-xpf", "-")
		extract.Stdin = bytes.NewReader(empty.archive)
		if out, err := extract.CombinedOutput(); err != nil {
			return fmt.Errorf("tar: %w\n%s", err, out)
		}
		return nil
	}
	err := s.run(ctx, s.bin+"/initdb", "-D", "data", "-U", "postgres", "--auth=trust", "--no-sync", "--no-locale")
	if err != nil {
		return err
	}
	archive, err := s.command(ctx, "tar", "-cf", "-", "data").Output()
	if err == nil {
		empty.archive = archive
	}
	return err
}

// reserved keeps the UDP sockets of FreeAddr open.
var reserved sync.Map //nolint:gochecknoglobals // they last as long as the process

// FreeAddr returns an unused loopback address for a server that restarts. Its port is below the range of ephemeral
// ports, so no connection takes it meanwhile. The UDP port of that number stays bound, so no other test does either.
func FreeAddr(ctx context.Context) (addr string, err error) {
	for range 100 {
		var l net.Listener
		addr = fmt.Sprintf("127.0.0.1:%d", 10000+rand.IntN(22000)) //nolint:gosec // not a secret
		var reservation net.PacketConn
		if reservation, err = new(net.ListenConfig).ListenPacket(ctx, "udp", addr); err != nil {
			continue
		}
		reserved.Store(addr, reservation)
		if l, err = new(net.ListenConfig).Listen(ctx, "tcp", addr); err == nil {
			return addr, l.Close()
		}
	}
	return "", err
}

func (s *Server) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	binary.DieWithParent(cmd)
	cmd.SysProcAttr = cmp.Or(cmd.SysProcAttr, &syscall.SysProcAttr{})
	cmd.Dir, cmd.SysProcAttr.Credential, cmd.SysProcAttr.Setpgid = s.dir, s.user, true
	return cmd
}

func (s *Server) run(ctx context.Context, name string, args ...string) error {
	if out, err := s.command(ctx, name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", name, err, out)
	}
	return nil
}

// URL returns the URL of one schema. Each schema is a separate control database.
func (s *Server) URL(schema string) string { return URLAt(s.Addr, schema) }

// URLAt is like URL for a proxy at addr.
func URLAt(addr, schema string) string {
	return "postgres://postgres@" + addr + "/postgres?sslmode=disable&search_path=" + schema
}

// Resume starts the stopped server and waits until it accepts connections.
func (s *Server) Resume(ctx context.Context) error {
	host, port, _ := strings.Cut(s.Addr, ":")
	var log bytes.Buffer
	cmd := s.command(context.WithoutCancel(ctx), s.bin+"/postgres", "-D", "data", "-h", host, "-p", port, "-k", "", "-c", "shared_buffers=32MB", "-c", "max_connections=200")
	cmd.Stderr = &log
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan struct{})
	s.running, s.exited = cmd, exited
	go func() { _ = cmd.Wait(); close(exited) }()
	for {
		if conn, err := pgx.Connect(ctx, s.URL("public")); err == nil {
			return conn.Close(ctx)
		}
		select {
		case <-exited:
			return fmt.Errorf("postgres exited:\n%s", &log)
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// Stop ends the server without a checkpoint, so that the next start runs crash recovery.
func (s *Server) Stop() {
	if s.running != nil {
		_ = s.running.Process.Signal(syscall.SIGQUIT) // it may have exited already
		<-s.exited
		s.running = nil
	}
}

// Backup stops the server, copies its files and starts it again.
func (s *Server) Backup(ctx context.Context) error {
	s.Stop()
	return errors.Join(os.RemoveAll(s.dir+"/backup"), s.run(ctx, "cp", "-Rp", "data", "backup"), s.Resume(ctx))
}

// Restore restarts the server with the files of Backup, like a failover to a standby that lags.
func (s *Server) Restore(ctx context.Context) error {
	s.Stop()
	return errors.Join(os.RemoveAll(s.dir+"/data"), os.Rename(s.dir+"/backup", s.dir+"/data"), s.Resume(ctx))
}

// RequirePassword makes a role log in with its password, once the server has reloaded its settings.
func (s *Server) RequirePassword(role string) error {
	rules := "host all " + role + " 127.0.0.1/32 scram-sha-256\nhost all all 127.0.0.1/32 trust\n"
	return errors.Join(os.WriteFile(s.dir+"/data/pg_hba.conf", []byte(rules), 0o600), s.running.Process.Signal(syscall.SIGHUP))
}

// Close stops the server and deletes its files.
func (s *Server) Close() {
	s.Stop()
	_ = os.RemoveAll(s.dir) // it is a temporary directory
}
