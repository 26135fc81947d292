package wasm

import (
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
)

// TestFuelSlicesAreShort bounds the time of one fuel slice, during which the garbage collector is
// blocked. It measures CPU time, which a busy machine barely affects.
//
// Measured on two idle cores with -v: a policy yields after at most 0.02 ms, or 1 ms if it is
// memory-bound.
func TestFuelSlicesAreShort(t *testing.T) {
	h, _ := openHost(t, nil)
	for _, file := range []string{"loop", "recursion", "calltree", "slow", "fill", "chase"} {
		a := attack{file: file, slow: true, class: plugins.Deadline}.source(t)
		a.Grant.Limits.RetentionTime = 300 * time.Millisecond
		r := begin(t, load(t, h, a))
		pass := samplePass()
		pass.Partition = 666
		before := cpuTime(t)
		_, _ = r.Retain(pass)
		took := cpuTime(t) - before
		slices := r.Close().Fuel / slice
		t.Logf("%s: %d slices, %v each", file, slices, took/time.Duration(slices))
		if each := took / time.Duration(slices); each > 3*time.Millisecond {
			t.Errorf("%s: it cannot be interrupted for %v", file, each)
		}
	}
}

// TestDeadlineOfOneInstruction: one that goes over much memory which is not there yet does not
// begin when the time is over before it is.
func TestDeadlineOfOneInstruction(t *testing.T) {
	h, _ := openHost(t, nil)
	p := load(t, h, attack{file: "copy", slow: true, class: plugins.Deadline, pages: 1024}.source(t))
	p.limits.RetentionTime = 5 * time.Millisecond
	pass := samplePass()
	pass.Partition = 666
	minBuffer := time.Hour
	for range 5 {
		r := begin(t, p)
		before := cpuTime(t)
		_, err := r.Retain(pass)
		minBuffer = min(minBuffer, cpuTime(t)-before)
		r.Close()
		if plugins.ClassOf(err) != plugins.Deadline {
			t.Fatal(err)
		}
	}
	if minBuffer > 25*time.Millisecond {
		t.Errorf("after 5 ms it went on for %v", minBuffer)
	}
}
