package wasm

import (
	"context"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/plugins"
)

// onWrite is a log that calls a function, in the middle of the policy's call.
type onWrite func()

func (f onWrite) Write(b []byte) (int, error) {
	f()
	return len(b), nil
}

// floodLog runs a policy that logs until its fuel is spent, and calls meanwhile at the first line.
func floodLog(ctx context.Context, t *testing.T, limit time.Duration, meanwhile func()) error {
	t.Helper()
	h, _ := openHost(t, func(c *Config) {
		c.Log = hclog.New(&hclog.LoggerOptions{Output: onWrite(sync.OnceFunc(meanwhile)), Level: hclog.Trace})
	})
	src := attack{file: "logflood"}.source(t)
	src.Grant.Limits.Fuel, src.Grant.Limits.FuelPerItem, src.Grant.Limits.RetentionTime = 100_000, 0, limit
	r, err := load(t, h, src).Begin(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	pass := samplePass()
	pass.Partition = 666
	_, err = r.Retain(pass)
	return err
}

// TestTimeWithoutAProcessorDoesNotCount stalls a call, as a busy machine does.
func TestTimeWithoutAProcessorDoesNotCount(t *testing.T) {
	const limit = 200 * time.Millisecond
	if err := floodLog(t.Context(), t, limit, func() { <-time.After(2 * limit) }); plugins.ClassOf(err) != plugins.Fuel {
		t.Errorf("the call did not continue until its fuel was spent: %v", err)
	}
}

func TestCancellationInterruptsACall(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if err := floodLog(ctx, t, time.Hour, cancel); plugins.ClassOf(err) != plugins.Busy {
		t.Error(err)
	}
}

// A shared reading may cost a call a thousandth of its time, and must never add to it.
func TestSharedReadingKeepsTheLimit(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	const limit = 10 * time.Millisecond
	timer := cpuTimer{shared: &clockReading{}}
	for range 3 {
		before := threadTime()
		timer.start(limit)
		if after := threadTime(); timer.end > after+limit || timer.end < before+limit-limit/10 {
			t.Errorf("a call that starts at %v ends at %v", before, timer.end)
		}
		for !timer.expired() {
			runtime.Gosched()
		}
		timer.stop()
	}
}
