package local

import (
	"context"
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

// TestLookUpsShareMemory: at most maxScans lookups decompress concurrently. The others wait until
// their contexts end.
func TestLookUpsShareMemory(t *testing.T) {
	d := &Disk{scans: make(chan struct{}, maxScans), dir: "/d"}
	var done []func()
	for range maxScans {
		f, err := d.Scan(t.Context())
		must(t, err)
		done = append(done, f)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := d.Scan(ctx); tiers.KindOf(err) != tiers.TimedOut {
		t.Fatal(err)
	}
	done[0]()
	if _, err := d.Scan(t.Context()); err != nil {
		t.Fatal(err)
	}
}
