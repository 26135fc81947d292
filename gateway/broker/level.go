package broker

import (
	"context"

	"github.com/strandline-io/strandline/gateway/internal/format"
)

// Format returns the gate of the format level.
func (b *Broker) Format() *format.Gate { return b.o.Format }

// admitSettings is the last check before the settings in set are stored. It raises the format level
// if they need it.
func (b *Broker) admitSettings(ctx context.Context, before, set map[string]string) error {
	if err := b.configs.CheckPoliciesExist(ctx, before, set); err != nil {
		return err
	}
	return b.o.Format.Require(ctx, b.settings.LevelOf(set))
}
