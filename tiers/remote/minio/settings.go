package minio

import (
	"context"

	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

var _ s3wire.SettingsClient = (*client)(nil)

func (c *client) Versioning(ctx context.Context) (string, error) {
	v, err := c.core.GetBucketVersioning(ctx, c.cfg.Bucket)
	return v.Status, err
}

func (c *client) ObjectLock(ctx context.Context) (lock remote.ObjectLock, enabled bool, _ error) {
	state, mode, period, unit, err := c.core.GetObjectLockConfig(ctx, c.cfg.Bucket)
	switch {
	case mode == nil || period == nil || unit == nil:
	case *unit == "YEARS":
		lock = remote.ObjectLock{Mode: string(*mode), Years: int(*period)}
	default:
		lock = remote.ObjectLock{Mode: string(*mode), Days: int(*period)}
	}
	return lock, state == "Enabled", err
}

// Lifecycle only sends the request, because s3wire reads the rules from the response.
func (c *client) Lifecycle(ctx context.Context) ([]remote.LifecycleRule, error) {
	_, err := c.core.GetBucketLifecycle(ctx, c.cfg.Bucket)
	return nil, err
}
