package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/tiers/remote"
)

const demoCleanUpTimeout = time.Minute

// useDemoBucket points c at a fresh random prefix below the s3:// URL raw and returns a function
// that deletes the objects under that prefix. An empty URL leaves c unchanged.
func useDemoBucket(ctx context.Context, c *gateway.Config, raw string) (remove func() error, err error) {
	if raw == "" {
		return func() error { return nil }, nil
	}
	u, err := url.Parse(raw)
	if err != nil || u.Scheme != "s3" || u.Host == "" {
		return nil, usageError{errors.New("--bucket must have the form s3://BUCKET/PREFIX; omit it to use a temporary directory")}
	}
	u.Path, u.RawPath = strings.TrimRight(u.Path, "/")+"/strandline-demo-"+strings.ToLower(rand.Text()), ""
	env, err := gateway.Load(gateway.Sources{
		Environ: slices.DeleteFunc(os.Environ(), func(v string) bool { return !strings.HasPrefix(v, "STRANDLINE_S3_") }),
	})
	if err != nil {
		return nil, usageError{err}
	}
	c.Bucket, c.S3 = u.String(), env.S3
	if err := c.Validate(); err != nil {
		return nil, usageError{err}
	}
	b, err := gateway.OpenBucket(ctx, *c)
	if err != nil {
		return nil, err
	}
	b = remote.WithRetry(b, remote.RetryOptions{})
	for o, err := range b.List(ctx, remote.ListOptions{}) {
		if err == nil {
			err = fmt.Errorf("the demo needs an empty bucket prefix, but %s already contains %s", u.Path, o.Key)
		}
		return nil, errors.Join(err, b.Close())
	}
	return func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), demoCleanUpTimeout)
		defer cancel()
		if err := errors.Join(deleteAllObjects(ctx, b), b.Close()); err != nil {
			return fmt.Errorf("remove the demo's objects under s3://%s%s: %w", u.Host, u.Path, err)
		}
		return nil
	}, nil
}

func deleteAllObjects(ctx context.Context, b remote.Bucket) error {
	var keys []string
	for o, err := range b.List(ctx, remote.ListOptions{}) {
		if err != nil {
			return err
		}
		keys = append(keys, o.Key)
	}
	return b.Delete(ctx, keys...)
}
