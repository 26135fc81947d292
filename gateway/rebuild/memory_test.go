package rebuild

import (
	"runtime/debug"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestSecondPassLimitsGarbageBeforeItReads(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	b := memory.New()
	b.Add(memory.Fault{Sticky: true, Err: remote.ErrDenied})
	r := &run{bucket: &counted{Bucket: b}, opts: Options{Progress: new(Progress)}}
	r.verified = make(map[tiers.SegmentID]*finding, manySegments)
	for i := range manySegments {
		r.verified[tiers.SegmentID{byte(i), byte(i >> 8), byte(i >> 16)}] = nil
	}
	if err := r.read(t.Context()); err == nil {
		t.Fatal("the pass has read a bucket that denies access")
	}
	if got := debug.SetGCPercent(100); got != rebuildGCPercent {
		t.Errorf("the pass began with GOGC=%d", got)
	}
}
