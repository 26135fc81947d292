package gateway

// An object-first commit normally relies on a conditional write to find out that another node has taken
// the bucket. If two such writes can both succeed, the commit must also read the claim. A node does that
// until the probe has passed, so the probe need not delay the start. The result is not stored, because a
// store can change between starts: MinIO begins to race when it gets a second pool.

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
)

// The values of Config.ConditionalWrites. The empty string selects WritesProbe.
const (
	WritesProbe  = "probe"
	WritesRacy   = "racy"
	WritesAtomic = "atomic"
)

// raceProbeRetry is the first pause after a probe without a result. Later pauses double, up to an hour.
const raceProbeRetry = 10 * time.Second

// probeRaces sets n.racyWrites, and clears it in the background if b, which must not retry, passes.
func (n *Node) probeRaces(ctx context.Context, b remote.Bucket) {
	switch {
	case n.c.ConditionalWrites == WritesRacy:
		n.racyWrites.Store(true)
		return
	case n.c.ConditionalWrites == WritesAtomic || !remote.MayRace(b):
		return
	}
	n.racyWrites.Store(true)
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{})
	go func() {
		defer close(done)
		if n.awaitRaceProbe(ctx, b) {
			n.racyWrites.Store(false)
			n.d.Log.Info("the object store's conditional writes passed the race probe")
		}
	}()
	n.onStop("stop the race probe", func(context.Context) error {
		cancel()
		<-done
		return nil
	})
}

// awaitRaceProbe repeats the probe until it has a result, and reports whether the store passed.
func (n *Node) awaitRaceProbe(ctx context.Context, b remote.Bucket) bool {
	for retry := pause.Doubling(raceProbeRetry, time.Hour); ; {
		races, err := remote.ProbeRaces(ctx, b)
		switch {
		case races:
			n.d.Log.Warn("the object store's conditional writes race, so every object-first commit also reads " +
				"the claim; set remote.conditional_writes=racy, and see docs/operate/bucket.md")
			return false
		case err == nil:
			return true
		case ctx.Err() != nil:
			return false
		}
		n.d.Log.Info("the race probe failed and will be repeated; until then, object-first commits also read the claim",
			"err", err)
		if !retry.Wait(ctx) {
			return false
		}
	}
}
