package testenv

import (
	"os"
	"os/exec"
	"testing"
)

// Tool returns the path of a required program. If it is missing, the test is skipped with
// installation instructions, or fails in CI.
func Tool(t testing.TB, name, install string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err == nil {
		return path
	}
	Missing(t, name, install)
	return ""
}

// Missing skips a test that lacks a program, or fails it in CI.
func Missing(t testing.TB, name, install string) {
	t.Helper()
	if os.Getenv("CI") != "" {
		t.Fatalf("%s is missing: %s", name, install)
	}
	t.Skipf("%s is missing; to run this test: %s", name, install)
}
