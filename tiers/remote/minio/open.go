// Package minio is the bucket driver built on minio-go. It allocates less than the s3 driver and
// stores the same objects. The shared logic is in package s3wire.
//
// The client never retries or looks up the bucket's region. It avoids chunked signing and trailers,
// which several stores reject or store as data.
package minio

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	miniogo "github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/internal/awsenv"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

// awsEndpoint selects AWS. minio-go derives the region's host from it.
const awsEndpoint = "https://s3.amazonaws.com"

// Config configures Open. On AWS, only Bucket is required.
type Config = s3wire.Config

// Credentials are static keys.
type Credentials = s3wire.Credentials

// Open returns a bucket without sending a request. The first call reports a missing bucket or
// denied access.
func Open(c Config) (remote.Bucket, error) {
	if c.Credentials.IsZero() && c.Profile == "" {
		c.Credentials = envKeys()
	}
	c, err := awsenv.Resolve(context.Background(), c)
	if err != nil {
		return nil, fmt.Errorf("open bucket: %w", err)
	}
	t := s3wire.NewTransport(c.HTTP)
	chain := awsenv.NewCredentials(c)
	m := &client{Credentials: chain, cfg: c, keys: credentials.New(&provider{source: chain}), transport: t}
	switch c.SSE {
	case s3wire.SSES3:
		m.sse = encrypt.NewSSE()
	case s3wire.SSEKMS:
		m.sse, _ = encrypt.NewSSEKMS(c.KMSKeyID, nil) // only an encryption context can fail
	}
	core, err := m.connect(t)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", c.URL(s3wire.DriverMinio), err)
	}
	m.core = core
	return s3wire.NewBucket(s3wire.DriverMinio, c, m, t), nil
}

// connect returns a client that uses t.
func (c *client) connect(t http.RoundTripper) (*miniogo.Core, error) {
	endpoint := c.cfg.Endpoint
	if endpoint == "" {
		endpoint = awsEndpoint
	}
	u, err := url.Parse(endpoint)
	if err != nil {
		return nil, fmt.Errorf("endpoint: %w", err)
	}
	lookup := miniogo.BucketLookupDNS
	if c.cfg.Addressing == s3wire.AddressPath {
		lookup = miniogo.BucketLookupPath
	}
	return miniogo.NewCore(u.Host, &miniogo.Options{
		Creds:        c.keys,
		Secure:       u.Scheme == "https",
		Transport:    t,
		Region:       c.cfg.Region,
		BucketLookup: lookup,
		MaxRetries:   1, // counts attempts, so this disables retries
	})
}
