package policies

import (
	"context"
	"errors"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/wasm"
)

// SelfTest runs the self-test of a module that is not stored yet. It returns an error only for a
// fault of the module or the settings. A module that fails on empty settings, or that this node cannot
// load now, may still work when it is activated, which runs the test again.
func (c *Catalog) SelfTest(ctx context.Context, module []byte, signature, settings string) error {
	err := c.Lend(module, signature, settings, func(p partition.Policy) error {
		return c.with(ctx, p, false, func(*wasm.Policy) error { return nil })
	})
	if !plugins.ClassOf(err).OwnFault() || errors.Is(err, wasm.ErrConfigure) && settings == "" {
		return nil
	}
	return tiers.E(tiers.InvalidRequest, "push policy", "",
		"the module fails its self-test; correct it, or give settings that it works with (--config): %w", err)
}
