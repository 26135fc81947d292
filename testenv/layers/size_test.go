package layers

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// New work belongs in internal packages, which cannot see the fields of a Broker or of a partition.
func TestLargePackagesDoNotGrow(t *testing.T) {
	for dir, limit := range map[string]int{"gateway/broker": 7000, "tiers/partition": 11_500} {
		names, err := filepath.Glob("../../" + dir + "/*.go")
		if err != nil || len(names) == 0 {
			t.Fatal("no files in", dir, err)
		}
		lines := 0
		for _, name := range names {
			src, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			if !strings.HasSuffix(name, "_test.go") {
				lines += bytes.Count(src, []byte("\n"))
			}
		}
		if lines > limit {
			t.Errorf("%s has %d lines without its tests; the limit is %d", dir, lines, limit)
		}
	}
}
