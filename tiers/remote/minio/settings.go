package minio

import (
	"bytes"
	"context"
	"encoding/xml"
	"io"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7/pkg/lifecycle"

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

func (c *client) Lifecycle(ctx context.Context) ([]remote.LifecycleRule, error) {
	response := &recordingTransport{next: c.transport}
	core, err := c.connect(response)
	if err != nil {
		return nil, err
	}
	l, err := core.GetBucketLifecycle(ctx, c.cfg.Bucket)
	if err != nil {
		return nil, err
	}
	// minio-go keeps only the last transition of a rule.
	var all struct {
		Rules []struct {
			Classes []string `xml:"Transition>StorageClass"`
		} `xml:"Rule"`
	}
	if err := xml.Unmarshal(response.body.Bytes(), &all); err != nil {
		return nil, err
	}
	rules := make([]remote.LifecycleRule, len(l.Rules))
	for i := range l.Rules {
		rules[i] = lifecycleRule(&l.Rules[i])
		rules[i].Moves = all.Rules[i].Classes
	}
	return rules, nil
}

func lifecycleRule(r *lifecycle.Rule) remote.LifecycleRule {
	out := remote.LifecycleRule{ID: r.ID, Enabled: r.Status == "Enabled", Prefix: r.Prefix}
	f := r.RuleFilter
	if f.Prefix != "" {
		out.Prefix = f.Prefix
	}
	out.Filtered = !f.Tag.IsEmpty() || f.ObjectSizeGreaterThan > 0 || f.ObjectSizeLessThan > 0
	out.Tagged = !f.Tag.IsEmpty() || len(f.And.Tags) > 0
	if !f.And.IsEmpty() {
		out.Prefix = f.And.Prefix
		out.Filtered = len(f.And.Tags) > 0 || f.And.ObjectSizeGreaterThan > 0 || f.And.ObjectSizeLessThan > 0
	}
	out.ExpireDays = int(r.Expiration.Days)
	out.Expires = out.ExpireDays > 0 || !r.Expiration.Date.IsZero()
	n := r.NoncurrentVersionExpiration
	out.OldVersions = n.NoncurrentDays > 0 || n.NewerNoncurrentVersions > 0
	out.AbortAfter = time.Duration(r.AbortIncompleteMultipartUpload.DaysAfterInitiation) * 24 * time.Hour
	return out
}

// recordingTransport keeps a copy of the latest response body.
type recordingTransport struct {
	next http.RoundTripper
	body bytes.Buffer
}

// RoundTrip implements http.RoundTripper.
func (t *recordingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.next.RoundTrip(r)
	if err == nil {
		t.body.Reset()
		resp.Body = struct {
			io.Reader
			io.Closer
		}{io.TeeReader(resp.Body, &t.body), resp.Body}
	}
	return resp, err
}
