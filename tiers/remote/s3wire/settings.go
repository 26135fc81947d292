package s3wire

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/strandline-io/strandline/tiers/remote"
)

// SettingsClient is a Client that can read a bucket's configuration. If it sends its requests through a
// Transport, the Bucket reads the lifecycle rules from the response, and ignores those that Lifecycle returns.
type SettingsClient interface {
	Versioning(ctx context.Context) (string, error)
	Lifecycle(ctx context.Context) ([]remote.LifecycleRule, error)
}

// LockClient is a SettingsClient that can read a bucket's Object Lock configuration.
type LockClient interface {
	ObjectLock(ctx context.Context) (lock remote.ObjectLock, enabled bool, _ error)
}

// codeNoLifecycle is the response of a bucket without rules.
const codeNoLifecycle = "NoSuchLifecycleConfiguration"

var _ remote.SettingsReader = (*Bucket)(nil)

// Settings implements remote.SettingsReader.
func (b *Bucket) Settings(ctx context.Context) (remote.Settings, error) {
	out := remote.Settings{Prefix: b.root(), Unread: map[string]error{}}
	c, ok := b.client.(SettingsClient)
	if !ok {
		return out, errors.ErrUnsupported
	}
	read := func(part string, get func(context.Context, *flight) error) {
		rctx, f, done := b.attempt(ctx, remote.OpSettings, "", 0, 0)
		defer done()
		f.setting = true
		if err := get(rctx, f); err != nil {
			out.Unread[part] = b.unread(ctx, part, f, err)
		}
	}
	read("versioning", func(ctx context.Context, f *flight) (err error) {
		out.Versioning, err = c.Versioning(ctx)
		if err == nil && f.body != nil { // an SDK can take any document for a bucket without versioning
			_, err = parseSetting(f.body, "Versioning")
		}
		return err
	})
	read("lifecycle", func(ctx context.Context, f *flight) (err error) {
		out.Rules, err = c.Lifecycle(ctx)
		if f.body != nil {
			out.Rules, err = parseLifecycle(f.body)
			return err
		}
		// Garage sends a bare 404, which minio-go calls NoSuchBucket although the bucket has just responded.
		fault := b.client.Fault(err)
		if fault.Code == codeNoLifecycle || fault.Status == http.StatusNotFound && out.Unread["versioning"] == nil {
			return nil
		}
		return err
	})
	// Object Lock requires versioning.
	if c, ok := c.(LockClient); ok && (out.Versioning != "" || out.Unread["versioning"] != nil) {
		read("Object Lock", func(ctx context.Context, _ *flight) error {
			lock, enabled, err := c.ObjectLock(ctx)
			if err == nil && enabled {
				out.Lock = &lock
			}
			if status := b.client.Fault(err).Status; status == http.StatusNotFound || status == http.StatusNotImplemented {
				return nil // the bucket or the store has no Object Lock
			}
			return err
		})
	}
	return out, ctx.Err()
}

// unread returns why a setting could not be read. The error matches errors.ErrUnsupported if the
// store does not implement the setting.
func (b *Bucket) unread(ctx context.Context, part string, f *flight, err error) error {
	if fault := b.client.Fault(err); fault.Status == http.StatusNotImplemented || fault.Code == "NotImplemented" {
		return fmt.Errorf("read the bucket's %s setting: not implemented by the store: %w", part, errors.ErrUnsupported)
	}
	return b.fail(ctx, "read "+part, "", reads, f, err)
}
