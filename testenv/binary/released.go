package binary

import (
	"os"
	"path/filepath"
	"testing"
)

// Release returns the path of the binary of a release, such as "0.2.0", in the directory that
// STRANDLINE_TEST_RELEASED names. Without it the test is skipped, or fails in CI.
func Release(t testing.TB, version string) string {
	t.Helper()
	dir := os.Getenv("STRANDLINE_TEST_RELEASED")
	if info, err := os.Stat(dir); err == nil && !info.IsDir() && version == "0.1.0" {
		return dir // the variable may also name that release's binary
	}
	if dir != "" {
		return filepath.Join(dir, version, "strandline")
	}
	const remedy = "the released binaries are missing: run .ci/released DIR and set STRANDLINE_TEST_RELEASED=DIR"
	if os.Getenv("CI") != "" {
		t.Fatal(remedy)
	}
	t.Skip(remedy)
	return ""
}

// Released returns the path of the binary of release 0.1.0. See [Release].
func Released(t testing.TB) string {
	t.Helper()
	return Release(t, "0.1.0")
}
