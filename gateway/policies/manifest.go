package policies

import (
	"context"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/wasm"
)

// ManifestOf returns the manifest of a policy, and loads the policy if necessary. A policy that is
// loaded only for dry runs is evicted first.
func (c *Catalog) ManifestOf(ctx context.Context, p partition.Policy, dryRun bool) (m plugins.Manifest, err error) {
	err = c.with(ctx, p, !dryRun, func(policy *wasm.Policy) error {
		m = policy.Manifest
		return nil
	})
	return m, err
}
