package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestUserCommands checks that a password comes from a file or standard input, never from an
// argument.
func TestUserCommands(t *testing.T) {
	s := newShell(t)
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("from a file\nand no more\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.must("user", "create", "ana", "--password-file", file)
	if out := s.must("user", "list"); !strings.Contains(out, "ana") {
		t.Errorf("list: %s", out)
	}
	s.stdin = strings.NewReader("another password\r\n")
	s.must("user", "password", "ana", "--password-file", "-")
	s.stdin = strings.NewReader("short\n")
	for _, c := range []struct {
		line     string
		code     int
		wantText string
	}{
		{"user create ana --password-file " + file, 1, "choose another name"},
		{"user create bob secret-password", 2, `unexpected argument "secret-password"`},
		{"user create bob --password-file -", 2, "8 to 1024 characters"},
		{"user create bob", 2, "without a terminal"},
		{"user create b,b", 2, "use letters"},
		{"user password bob --password-file " + file, 1, "check the user name"},
		{"user password ana --password-file " + file + "x", 1, "no such file"},
		{"user delete ana", 2, "pass --yes"},
		{"user delete bob --yes", 1, "check the user name"},
	} {
		if _, errs, code := s.run(strings.Fields(c.line)...); code != c.code || !strings.Contains(errs, c.wantText) {
			t.Errorf("%s: %d %s", c.line, code, errs)
		}
	}
	s.must("user", "delete", "ana", "--yes")
	if out := s.must("user", "list", "--json"); strings.TrimSpace(out) != "[]" {
		t.Errorf("list: %s", out)
	}
}
