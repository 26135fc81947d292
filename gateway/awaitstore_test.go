package gateway

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

func TestFirstStartWaitsForTheStore(t *testing.T) {
	notReady := fmt.Errorf("%w: %w", remote.ErrUnavailable, s3wire.ErrNotReady)
	for name, c := range map[string]struct {
		fault       error
		lasts, wait time.Duration
		used, auto  bool
		failure     string
	}{
		"starting":      {fault: notReady, lasts: 20 * time.Second, wait: 20 * time.Second},
		"never ready":   {fault: notReady, lasts: time.Hour, wait: 30 * time.Second, failure: "the store is not ready"},
		"wrong address": {fault: remote.ErrUnavailable, lasts: time.Hour, wait: 30 * time.Second, failure: "and port"},
		"wrong keys":    {fault: remote.ErrDenied, lasts: time.Hour},
		"a later start": {fault: notReady, lasts: time.Hour, used: true},
		"auto_rebuild":  {fault: notReady, lasts: 20 * time.Second, wait: 20 * time.Second, used: true, auto: true},
	} {
		bubble.Test(t, func(t *testing.T) {
			b, disk, log := memory.New(), mem.New(), new(strings.Builder)
			b.Add(memory.Fault{Sticky: true, Err: c.fault})
			defer time.AfterFunc(c.lasts, b.Clear).Stop()
			if c.used {
				if err := disk.MkdirAll("/data/"+StartsFile, 0o700); err != nil {
					t.Fatal(err)
				}
			}
			n := &Node{c: Config{DataDir: "/data", Control: "postgres:", AutoRebuild: c.auto}, d: Deps{
				FS: disk, Bucket: b, StoreWait: 30 * time.Second, Log: hclog.New(&hclog.LoggerOptions{Output: log}),
			}}
			began := time.Now()
			err := n.steps()[0](t.Context())
			if c.failure != "" {
				wantKind(t, name, err, tiers.RemoteUnavailable, c.failure)
			} else if err != nil {
				t.Errorf("%s: %v", name, err)
			}
			waited, logged := time.Since(began), strings.Contains(log.String(), "waiting for the object store")
			if waited < c.wait || waited > c.wait+storeRetry || logged != (c.wait > 0) {
				t.Errorf("%s: waited %s, and logged %q", name, waited, log)
			}
		})
	}
}
