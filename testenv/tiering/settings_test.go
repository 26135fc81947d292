package tiering

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/testenv/internal/drive"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// Settings of the node whose effect is to be seen on a whole node: each test fails if
// the setting does not reach what it sets.

// TestRetentionCheckInterval: records older than retention.ms expire without a request, at the
// configured interval.
func TestRetentionCheckInterval(t *testing.T) {
	n := drive.Start(t, func(c *gateway.Config) { c.RetentionCheck = 100 * time.Millisecond })
	n.CreateTopic("log", 1, drive.Kept("retention.ms", "60000"))
	drive.WriteAt(t, n, 0, drive.Steps(20)...) // an hour old
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
	defer cancel()
	o, err := n.Broker().Owner("log", 0)
	if err != nil {
		t.Fatal(err)
	}
	moved := make(chan struct{}, 1)
	defer o.Subscribe(moved)()
	for o.View().LogStart < 20 {
		select {
		case <-moved:
		case <-ctx.Done():
			t.Fatalf("the log starts at %d still", o.View().LogStart)
		}
	}
}

// TestHedgesAreSent: the last of sixty segments is read although the first request for it hangs.
// Without remote.hedge, no second request is sent.
func TestHedgesAreSent(t *testing.T) {
	for name, hedged := range map[string]bool{"on": true, "off": false} {
		t.Run(name, func(t *testing.T) {
			const count = 60
			n := drive.Start(t, func(c *gateway.Config) { c.BucketHedge = hedged })
			keys := drive.InBucket(t, n, count)
			last := keys[count-1]
			hold, reached := make(chan struct{}), make(chan memory.Call, 1)
			release := sync.OnceFunc(func() { close(hold) })
			defer release()
			defer time.AfterFunc(8*time.Second, release).Stop() // fail early if no hedge is sent
			n.Bucket.Add(memory.Fault{Ops: memory.OpRead, Key: last, Hold: hold, Reached: reached})
			requests := func() int { return len(n.Bucket.Calls(memory.OpRead, last)) }
			before := requests()
			if hedged {
				drive.ConsumeFrom(t, n, 0, count)
				<-reached
				if got := requests() - before; got != 2 {
					t.Errorf("%d requests", got)
				}
				return
			}
			drive.ConsumeFrom(t, n, 0, count-1)
			o, err := n.Broker().Owner("log", 0)
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 600*time.Millisecond) // a hedge comes after 250
			defer cancel()
			res, err := o.Read(ctx, partition.ReadRequest{From: count - 1, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch, MaxBytes: 1 << 20, MinOne: true})
			<-reached
			if got := requests() - before; got != 1 || len(res.Records) > 0 {
				t.Errorf("%d requests, %d bytes, %v", got, len(res.Records), err)
			}
		})
	}
}

// TestDiskCacheOutlivesTheProcess: what was read from the bucket once is served from
// disk after a restart, while the bucket gives out nothing.
func TestDiskCacheOutlivesTheProcess(t *testing.T) {
	const count = 20
	n := drive.Start(t, func(c *gateway.Config) { c.CacheDiskBytes = 64 << 20 })
	drive.InBucket(t, n, count)
	drive.ConsumeFrom(t, n, 0, count)
	await.True(t, "each segment has its records on disk", func() bool {
		return cached(t, n, firstChunk) == count
	})
	n = n.Restart()
	n.Bucket.Add(memory.Fault{Ops: memory.OpRead, Key: "topics/", Sticky: true, Err: remote.ErrUnavailable})
	before := len(n.Bucket.Calls(memory.OpRead, ".log"))
	drive.ConsumeFrom(t, n, 0, count)
	if got := len(n.Bucket.Calls(memory.OpRead, ".log")) - before; got != 0 {
		t.Errorf("%d reads of the bucket", got)
	}
}

// TestDiskCacheShrinksOnAFullDisk: a disk that fills up takes the cache's files, and records all
// the time.
func TestDiskCacheShrinksOnAFullDisk(t *testing.T) {
	const count, floor = 60, 8192
	n := drive.Start(t, func(c *gateway.Config) { c.CacheDiskBytes, c.DiskMinFree = 64<<20, floor })
	drive.InBucket(t, n, count)
	drive.ConsumeFrom(t, n, 0, count)
	await.True(t, "the disk cache has all of it", func() bool { return cached(t, n, firstChunk) == count })
	free, total, err := n.FS.Free(testenv.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	n.FS.SetCapacity(total - free + floor - 1)
	await.True(t, "the disk cache is empty", func() bool {
		if err := n.Broker().ReadOnly(); err != nil {
			t.Fatal(err)
		}
		return cached(t, n, "") == 0
	})
	drive.WriteAt(t, n, 0, 1)
	if err := n.Broker().ReadOnly(); err != nil {
		t.Error(err)
	}
}

// firstChunk ends the file name of a small segment's records. A replay does not load all their metadata.
const firstChunk = "-0"

// cached counts the pieces in the disk cache whose names have a suffix.
func cached(t *testing.T, n *testenv.Node, suffix string) (pieces int) {
	t.Helper()
	const dir = testenv.DataDir + "/cache"
	shards, err := n.FS.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range shards {
		files, err := n.FS.ReadDir(dir + "/" + s.Name())
		if err != nil {
			continue // a file
		}
		for _, f := range files {
			if !strings.HasSuffix(f.Name(), fsys.TempSuffix) && strings.HasSuffix(f.Name(), suffix) {
				pieces++
			}
		}
	}
	return pieces
}
