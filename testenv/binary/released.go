package binary

import (
	"os"
	"testing"
)

// Released returns the path of the released binary, which STRANDLINE_TEST_RELEASED names.
// Without it the test is skipped, or fails in CI.
func Released(t testing.TB) string {
	t.Helper()
	path := os.Getenv("STRANDLINE_TEST_RELEASED")
	if path != "" {
		return path
	}
	const remedy = "the released binary is missing: run .ci/released DIR and set STRANDLINE_TEST_RELEASED=DIR/strandline"
	if os.Getenv("CI") != "" {
		t.Fatal(remedy)
	}
	t.Skip(remedy)
	return ""
}
