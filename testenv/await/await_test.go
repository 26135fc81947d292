package await

import (
	"fmt"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
)

type recorder struct {
	testing.TB
	failure string
}

func (r *recorder) Fatalf(format string, args ...any) { r.failure = fmt.Sprintf(format, args...) }

func TestReturnsSoonAfterTheConditionHolds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		due := time.Now().Add(time.Minute)
		True(t, "a minute", func() bool { return !time.Now().Before(due) })
		if late := time.Since(due); late < 0 || late > longestPause {
			t.Errorf("returned %s after the condition held", late)
		}
	})
}

func TestFailsWithTheLastError(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r, tries := &recorder{TB: t}, 0
		Success(r, "a leader", func() error {
			tries++
			return fmt.Errorf("attempt %d", tries)
		})
		if want := fmt.Sprint("gave up waiting after 2m0s: a leader: attempt ", tries); r.failure != want {
			t.Errorf("got %q, want %q", r.failure, want)
		}
	})
}
