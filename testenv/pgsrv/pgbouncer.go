package pgsrv

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// PgBouncer starts the pooler in session mode, with otherwise default settings, and returns its
// address. The user postgres has the password "secret". The test is skipped without PgBouncer.
func (s *Server) PgBouncer(t testing.TB) string {
	t.Helper()
	return s.PgBouncerWith(t, "pool_mode = session")
}

// PgBouncerWith is PgBouncer with the given lines of pgbouncer.ini.
func (s *Server) PgBouncerWith(t testing.TB, settings string) string {
	t.Helper()
	path, _ := exec.LookPath("pgbouncer")
	path, err := exec.LookPath(cmp.Or(path, "/usr/sbin/pgbouncer"))
	if err != nil {
		t.Skip("PgBouncer is not installed: run apt-get install pgbouncer")
	}
	addr, err := FreeAddr(t.Context())
	host, port, _ := strings.Cut(addr, ":")
	_, serverPort, _ := strings.Cut(s.Addr, ":")
	config := fmt.Sprintf("[databases]\npostgres = host=%s port=%s\n[pgbouncer]\nlisten_addr = %[1]s\nlisten_port = %[3]s\n"+
		"unix_socket_dir =\nauth_type = md5\nauth_file = %[3]s.txt\n%[4]s\n", host, serverPort, port, settings)
	cmd := s.command(t.Context(), path, port+".ini") // several poolers can start at once
	for name, text := range map[string]string{port + ".ini": config, port + ".txt": `"postgres" "secret"` + "\n"} {
		err = cmp.Or(err, os.WriteFile(s.dir+"/"+name, []byte(text), 0o644)) //nolint:gosec // another user reads it
	}
	if err = cmp.Or(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	exited := make(chan struct{})
	go func() { _ = cmd.Wait(); close(exited) }()
	t.Cleanup(func() { <-exited })
	for {
		if conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", addr); err == nil {
			_ = conn.Close()
			return addr
		}
		select {
		case <-exited:
			t.Fatalf("pgbouncer exited: %v", cmd.ProcessState)
		case <-time.After(20 * time.Millisecond):
		}
	}
}
