package partition

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestUploadAgeIsJitteredAndIdleIsFree(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const age = 15 * time.Minute
		w := newWorld(t)
		w.config.UploadAge = age
		o := w.open()
		defer w.cache.Close()
		defer w.close(o)
		delays := map[time.Duration]bool{}
		for base := range tiers.Offset(4) {
			o.mustAppend(t, "a")
			began := time.Now()
			for o.View().RemoteEnd == base && time.Since(began) < 2*age {
				time.Sleep(time.Second)
				synctest.Wait()
			}
			delay := time.Since(began)
			if delays[delay] = true; delay < age*9/10 || delay > age {
				t.Errorf("segment %d was uploaded after %s", base, delay)
			}
		}
		requests := w.bucket.Add(memory.Fault{Sticky: true, Err: remote.ErrUnavailable})
		time.Sleep(10 * age)
		if len(delays) == 1 || requests() > 0 {
			t.Errorf("delays: %v, requests while idle: %d", delays, requests())
		}
	})
}
