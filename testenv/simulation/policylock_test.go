package simulation

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/testenv/internal/secrets"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/wasm"
)

// moduleDeletions calls before when a policy module is about to be deleted.
type moduleDeletions struct {
	remote.Bucket
	before func()
}

func (b moduleDeletions) Delete(ctx context.Context, keys ...string) error {
	if len(keys) == 1 && strings.HasSuffix(keys[0], ".wasm") {
		b.before()
	}
	return b.Bucket.Delete(ctx, keys...)
}

func TestPolicyIsNotAttachedWhileAnotherNodeDeletesIt(t *testing.T) {
	var beforeDeletion func()
	watch := func(_ *machine, d *gateway.Deps) { d.Bucket = moduleDeletions{d.Bucket, func() { beforeDeletion() }} }
	directedAfter(t, intercepting(watch), func(w *world, a, b, _ *machine) {
		_, err := a.admin().PushPolicy(w.ctx, secrets.Policy, "", false)
		w.must(err)
		w.createOn("t", settings{"cleanup.policy": "compact"}, a, b)
		const setting = "strandline.compaction.policy"
		digest, other := wasm.DigestOf(secrets.Policy), b.broker()
		attach := []broker.ConfigOp{{Name: setting, Value: &digest}}
		w.must(other.AlterConfigs(w.ctx, "t", attach, false, true)) // compiles the module
		results := make(chan error, 2)
		beforeDeletion = func() {
			go func() { results <- other.AlterConfigs(w.ctx, "t", attach, false, false) }()
			go func() {
				_, err := other.CreateTopic(w.ctx, broker.CreateTopic{
					Name: "new", Partitions: 1, Replication: -1,
					Configs: map[string]*string{"cleanup.policy": new("compact"), setting: &digest},
				})
				results <- err
			}()
			w.sleep(time.Second) // both would finish by then if they did not wait for the deletion
		}
		w.must(a.broker().DeletePolicy(w.ctx, digest))
		w.await("both requests", func() bool { return len(results) == 2 })
		for range 2 {
			err := <-results
			w.require(err != nil && strings.Contains(err.Error(), "not found"), "attaching the deleted policy: %v", err)
		}
	})
}
