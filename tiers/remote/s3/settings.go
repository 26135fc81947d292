package s3

import (
	"context"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

var _ s3wire.SettingsClient = (*client)(nil)

func (c *client) Versioning(ctx context.Context) (string, error) {
	out, err := c.sdk.GetBucketVersioning(ctx, &awss3.GetBucketVersioningInput{Bucket: &c.bucket})
	if err != nil {
		return "", err
	}
	return string(out.Status), nil
}

func (c *client) ObjectLock(ctx context.Context) (lock remote.ObjectLock, enabled bool, _ error) {
	out, err := c.sdk.GetObjectLockConfiguration(ctx, &awss3.GetObjectLockConfigurationInput{Bucket: &c.bucket})
	if err != nil || out.ObjectLockConfiguration == nil {
		return lock, false, err
	}
	if rule := out.ObjectLockConfiguration.Rule; rule != nil && rule.DefaultRetention != nil {
		r := rule.DefaultRetention
		lock = remote.ObjectLock{Mode: string(r.Mode), Days: int(aws.ToInt32(r.Days)), Years: int(aws.ToInt32(r.Years))}
	}
	return lock, out.ObjectLockConfiguration.ObjectLockEnabled == types.ObjectLockEnabledEnabled, nil
}

// Lifecycle only sends the request, because s3wire reads the rules from the response.
func (c *client) Lifecycle(ctx context.Context) ([]remote.LifecycleRule, error) {
	_, err := c.sdk.GetBucketLifecycleConfiguration(ctx, &awss3.GetBucketLifecycleConfigurationInput{Bucket: &c.bucket})
	return nil, err
}
