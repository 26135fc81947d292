package s3wire

import (
	"context"
	"errors"

	"github.com/strandline-io/strandline/tiers/remote"
)

// bucketCreator is a Client that can create its bucket.
type bucketCreator interface {
	CreateBucket(ctx context.Context, region string) error
}

// CreateIfMissing creates the bucket unless it exists, retrying transient failures. It needs the
// s3:CreateBucket permission only if the bucket is missing.
func (b *Bucket) CreateIfMissing(ctx context.Context) (created bool, err error) {
	creator, ok := b.client.(bucketCreator)
	if !ok {
		return false, errors.ErrUnsupported
	}
	err = remote.RetryStep(remote.WithStepRetries(ctx, remote.RetryOptions{}), "create bucket", "", func() error {
		l := lister{b: b, o: remote.ListOptions{Prefix: remote.SelfTestPrefix}}
		if _, err := l.next(ctx); !errors.Is(err, remote.ErrNoBucket) {
			return err
		}
		rctx, f, done := b.attempt(ctx, remote.OpSettings, "", 0, 0)
		defer done()
		if err := creator.CreateBucket(rctx, b.cfg.Region); err != nil {
			return b.fail(ctx, "create bucket", "", writes, f, err) // a lost race is a conflict, which is retried
		}
		created = true
		return nil
	})
	return created, err
}
