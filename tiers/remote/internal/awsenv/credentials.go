package awsenv

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/smithy-go/logging"

	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

const (
	expiryWindow   = 5 * time.Minute // temporary credentials are refreshed this long before they expire
	reloadInterval = 5 * time.Minute // for credentials without an expiry
	minInterval    = time.Second     // between loads after failures or rejections
	loadTimeout    = 30 * time.Second
)

// ErrNoCredentials wraps every failure to obtain credentials.
var ErrNoCredentials = errors.New("no credentials found")

// Keys is one set of credentials.
type Keys = aws.Credentials

// Credentials caches the result of the AWS credential chain. Unlike the SDK's cache, it rereads
// the shared files, refreshes in the background, and keeps valid credentials if a refresh fails.
type Credentials struct {
	load func(context.Context) (aws.Credentials, error)

	mu         sync.Mutex
	current    aws.Credentials
	err        error         // of the latest load
	loading    chan struct{} // closed when the load in flight ends; nil if there is none
	refreshAt  time.Time
	changedAt  time.Time // when current replaced different credentials
	rejectedAt time.Time // when a rejection last caused a load
}

// NewCredentials returns the static keys of c, or else the default chain.
func NewCredentials(c s3wire.Config) *Credentials {
	return &Credentials{load: func(ctx context.Context) (aws.Credentials, error) {
		if k := c.Credentials; !k.IsZero() {
			return aws.Credentials{AccessKeyID: k.AccessKey, SecretAccessKey: k.SecretKey, SessionToken: k.SessionToken}, nil
		}
		client := awshttp.NewBuildableClient().WithTransportOptions(func(t *http.Transport) {
			t.DisableKeepAlives, t.Proxy = true, exceptMetadata(c.HTTP.Proxy)
			if tls := c.HTTP.TLSConfig; tls != nil && tls.RootCAs != nil {
				t.TLSClientConfig.RootCAs = tls.RootCAs.Clone() // the SDK appends to the pool
			}
			if c.HTTP.Roots != nil {
				t.TLSClientConfig.RootCAs = c.HTTP.Roots.Fresh().Pool.Clone()
			}
		})
		chain, err := config.LoadDefaultConfig(ctx,
			config.WithRegion(c.Region), config.WithSharedConfigProfile(c.Profile), config.WithHTTPClient(client), config.WithLogger(logging.Nop{}),
			config.WithCredentialsCacheOptions(func(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = 0 }))
		if err != nil {
			return aws.Credentials{}, err
		}
		return chain.Credentials.Retrieve(ctx)
	}}
}

// metadataIPv6 contains the IPv6 credential endpoints of EC2 and EKS, which are not link-local.
const metadataIPv6 = "fd00:ec2::/64"

// exceptMetadata bypasses the proxy for metadata services, which only this machine can reach.
func exceptMetadata(proxy func(*http.Request) (*url.URL, error)) func(*http.Request) (*url.URL, error) {
	if proxy == nil {
		proxy = http.ProxyFromEnvironment
	}
	return func(r *http.Request) (*url.URL, error) {
		if ip, err := netip.ParseAddr(r.URL.Hostname()); err == nil && (ip.IsLinkLocalUnicast() || netip.MustParsePrefix(metadataIPv6).Contains(ip)) {
			return nil, nil
		}
		return proxy(r)
	}
}

// Cached returns the current credentials without blocking, and starts a refresh if one is due.
func (c *Credentials) Cached() (keys aws.Credentials, valid bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !time.Now().Before(c.refreshAt) {
		c.startLoad()
	}
	return c.current, c.current.HasKeys() && !c.current.Expired()
}

// Retrieve implements aws.CredentialsProvider. It blocks only if no valid credentials are cached.
func (c *Credentials) Retrieve(ctx context.Context) (aws.Credentials, error) {
	if keys, valid := c.Cached(); valid {
		return keys, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.awaitLoad(ctx); err != nil {
		return aws.Credentials{}, fmt.Errorf("wait for credentials: %w", err)
	}
	if c.err != nil {
		return aws.Credentials{}, fmt.Errorf("%w: %w", ErrNoCredentials, c.err)
	}
	return c.current, nil
}

// ReloadCredentials handles the denial of a request that began at the given time. It reports
// whether the credentials have changed since then, so that a retry may succeed.
func (c *Credentials) ReloadCredentials(ctx context.Context, began time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.changedAt.Before(began) && time.Since(c.rejectedAt) >= minInterval {
		c.rejectedAt = time.Now()
		c.startLoad()
	}
	return c.awaitLoad(ctx) == nil && !c.changedAt.Before(began)
}

// awaitLoad waits for the load in flight, if any. The caller holds mu, which is released meanwhile.
func (c *Credentials) awaitLoad(ctx context.Context) error {
	done := c.loading
	if done == nil {
		return nil
	}
	c.mu.Unlock()
	defer c.mu.Lock()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// startLoad starts a load unless one is in flight. The caller holds mu.
func (c *Credentials) startLoad() {
	if c.loading != nil {
		return
	}
	c.loading = make(chan struct{})
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), loadTimeout)
		defer cancel()
		c.finishLoad(c.load(ctx))
	}()
}

func (c *Credentials) finishLoad(keys aws.Credentials, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.loading)
	now := time.Now()
	c.loading, c.err, c.refreshAt = nil, err, now.Add(minInterval)
	if err != nil {
		return
	}
	if old := c.current; old.HasKeys() && (old.AccessKeyID != keys.AccessKeyID || old.SecretAccessKey != keys.SecretAccessKey || old.SessionToken != keys.SessionToken) {
		c.changedAt = now
	}
	c.current, c.refreshAt = keys, now.Add(reloadInterval)
	if left := keys.Expires.Sub(now); keys.CanExpire {
		c.refreshAt = now.Add(max(minInterval, left/2, left-expiryWindow))
	}
}
