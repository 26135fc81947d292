package remote_test

import (
	"errors"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/remote"
)

func TestProgressRestartsTimeouts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		call, cancel := remote.WithPatience(t.Context(), time.Minute, errors.New("call"))
		defer cancel()
		attempt, cancel := remote.WithPatience(call, 10*time.Second, errors.New("attempt"))
		defer cancel()
		for range 100 {
			time.Sleep(9 * time.Second)
			remote.ReportProgress(attempt)
		}
		stalled := time.Now()
		if <-attempt.Done(); time.Since(stalled) != 10*time.Second {
			t.Fatalf("timed out %s after the last progress, want 10s", time.Since(stalled))
		}
	})
}

func TestUploadConcurrencyAdaptsToTheLink(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := remote.NewGate(remote.GateOptions{})
		begin := func(key string) *remote.Passage {
			p, err := g.Begin(t.Context(), remote.Request{Op: remote.OpPut, Key: key})
			must(t, err)
			return p
		}
		upload := func(parts int, each time.Duration, wantWindow int) {
			for range parts {
				p := begin("topics/k")
				p.Up(16<<20, 16<<20)
				time.Sleep(each)
				p.Answered(200, 0)
				p.Done()
			}
			if got := g.Lanes()[0].Window; got != wantWindow {
				t.Fatalf("window %d at %s per part, want %d", got, each, wantWindow)
			}
		}
		upload(10, 2*time.Minute, 2)
		// A WAL object passes although the window is full; blocking would deadlock the bubble.
		for _, p := range []*remote.Passage{begin("topics/a"), begin("topics/b"), begin("wal/c")} {
			p.Done()
		}
		upload(200, time.Second, 16)
	})
}
