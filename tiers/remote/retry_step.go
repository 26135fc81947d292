package remote

import "context"

type stepRetrierKey struct{}

// WithStepRetries returns a context in which RetryStep retries according to o. The bucket that
// WithRetry returns passes such a context to the driver's Put.
func WithStepRetries(ctx context.Context, o RetryOptions) context.Context {
	return context.WithValue(ctx, stepRetrierKey{}, WithRetry(nil, o))
}

// RetryStep runs one idempotent step of a larger call, such as a part of a multipart upload, and
// repeats only that step after a transient failure. If ctx has no retry policy, step runs once.
// The step must enforce its own timeout.
func RetryStep(ctx context.Context, op, key string, step func() error) error {
	r, ok := ctx.Value(stepRetrierKey{}).(*retrier)
	if !ok {
		return step()
	}
	t := r.tries(op, key)
	for {
		err := step()
		if err == nil {
			return nil
		}
		if err = t.again(ctx, err); err != nil {
			return err
		}
	}
}
