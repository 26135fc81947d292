package gateway

import (
	"context"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// probedBucket is a distant store. It accepts both writes of one late pair if it races.
type probedBucket struct {
	remote.Bucket
	races      bool
	downUntil  time.Time
	claimReads atomic.Int64
}

func (*probedBucket) String() string { return "s3://probed" }

func (b *probedBucket) Put(
	ctx context.Context, key string, body remote.Body, o remote.PutOptions,
) (remote.Object, error) {
	if time.Now().Before(b.downUntil) {
		return remote.Object{}, remote.ErrUnavailable
	}
	if strings.Contains(key, "/race-") {
		time.Sleep(10 * time.Millisecond)
	}
	if b.races && strings.HasSuffix(key, "/race-130") {
		o.If = remote.Cond{}
	}
	return b.Bucket.Put(ctx, key, body, o)
}

func (b *probedBucket) Get(ctx context.Context, key string, r remote.Range) (io.ReadCloser, remote.Object, error) {
	if key == "cluster/claim" {
		b.claimReads.Add(1)
	}
	return b.Bucket.Get(ctx, key, r)
}

func TestWritesCountAsRacyUntilTheProbePasses(t *testing.T) {
	for name, c := range map[string]struct {
		setting     string
		races       bool
		down        time.Duration
		first, last bool
	}{
		"atomic store":     {first: true},
		"racing store":     {races: true, first: true, last: true},
		"short outage":     {down: 20 * time.Second, first: true},
		"long outage":      {down: time.Hour, first: true, last: true},
		"set to be racy":   {setting: WritesRacy, first: true, last: true},
		"set to be atomic": {setting: WritesAtomic, races: true},
	} {
		bubble.Test(t, func(t *testing.T) {
			b := &probedBucket{Bucket: memory.New(), races: c.races, downUntil: time.Now().Add(c.down)}
			n := &Node{c: Config{ConditionalWrites: c.setting}, d: Deps{Log: hclog.NewNullLogger()}}
			n.probeRaces(t.Context(), b)
			first := n.racyWrites.Load()
			time.Sleep(time.Minute)
			if last := n.racyWrites.Load(); first != c.first || last != c.last {
				t.Errorf("%s: racy at first: %t, and after a minute: %t", name, first, last)
			}
			if err := n.unwind(t.Context()); err != nil {
				t.Error(err)
			}
			for o := range b.List(t.Context(), remote.ListOptions{}) {
				t.Fatalf("%s: %s is left", name, o.Key)
			}
		})
	}
}

func TestEveryCommitReadsTheClaimOnARacingStore(t *testing.T) {
	const commits = 5
	c, b := testConfig(t), &probedBucket{Bucket: memory.New(), races: true}
	c.Topics.Defaults["diskless.enable"], c.Diskless.FlushInterval = "true", time.Millisecond
	n := startNode(t, c, Deps{Bucket: b})
	produce(t, n, 0, 1)
	before := b.claimReads.Load()
	for i := 1; i <= commits; i++ {
		produce(t, n, i, i+1)
	}
	if reads := b.claimReads.Load() - before; reads < commits {
		t.Errorf("%d claim reads for %d commits", reads, commits)
	}
}
