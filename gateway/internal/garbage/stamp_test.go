package garbage

import (
	"strings"
	"testing"
)

func FuzzStamp(f *testing.F) {
	for _, seed := range []string{"", "0\n2026-05-01T12:00:01Z\nend\n", "0\n\nend\n"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if at, err := decodeStamp(s); err == nil && !strings.HasPrefix(s, "0\n") {
			t.Errorf("%q is %s", s, at)
		}
	})
}
