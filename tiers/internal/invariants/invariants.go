// Package invariants selects the assertions that are too strict or too slow for production.
package invariants

import (
	"runtime/debug"
	"strings"
	"sync"
)

// Enabled reports whether this is a test binary of Strandline itself. Programs that embed a node never
// assert, even in their tests.
//
//nolint:gochecknoglobals // a constant of the binary
var Enabled = sync.OnceValue(func() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && strings.HasPrefix(info.Path, "github.com/strandline-io/strandline/") &&
		strings.HasSuffix(info.Path, ".test")
})

// Must panics if err describes a violated invariant.
func Must(place string, err error) {
	if err != nil {
		panic("invariant violated in " + place + ": " + err.Error())
	}
}
