package local

import (
	"context"
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

// TestInspectionsShareMemory: at most maxInspected produced batches are decompressed concurrently,
// and none of them waits for lookups.
func TestInspectionsShareMemory(t *testing.T) {
	d := &Disk{decoders: newDecoders(), scans: make(chan struct{}), dir: "/d"}
	var done []func()
	for range maxInspected() {
		_, f, err := d.Inspector(t.Context())
		must(t, err)
		done = append(done, f)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, err := d.Inspector(ctx); tiers.KindOf(err) != tiers.TimedOut {
		t.Fatal(err)
	}
	done[0]()
	if _, _, err := d.Inspector(t.Context()); err != nil {
		t.Fatal(err)
	}
}
