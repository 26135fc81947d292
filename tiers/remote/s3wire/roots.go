package s3wire

import (
	"cmp"
	"crypto/tls"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/strandline-io/strandline/tiers/reload"
)

// Roots returns the bucket's CA bundle, or nil if it has none.
func (b *Bucket) Roots() *reload.Files[reload.Authorities] { return b.cfg.HTTP.Roots }

// trustingPool is a connection pool that follows changes of the trust roots. The TLS settings of an
// http.Transport must not change while it is in use, so new roots get a new one.
type trustingPool struct {
	roots   *reload.Files[reload.Authorities] // nil if they never change
	current atomic.Pointer[http.Transport]
	applied atomic.Pointer[reload.Authorities] // the roots of current

	mu sync.Mutex // serializes changes of current and applied
}

func newTrustingPool(roots *reload.Files[reload.Authorities], first *http.Transport) *trustingPool {
	p := &trustingPool{roots: roots}
	p.current.Store(first)
	return p
}

// RoundTrip sends req once. If the server's certificate is rejected, a retry uses the newest roots.
func (p *trustingPool) RoundTrip(req *http.Request) (*http.Response, error) {
	if p.roots != nil && p.roots.Value() != p.applied.Load() {
		p.applyRoots()
	}
	resp, err := p.current.Load().RoundTrip(req)
	if _, rejected := errors.AsType[*tls.CertificateVerificationError](err); rejected && p.roots != nil {
		p.roots.Fresh()
		err = errors.Join(err, p.roots.Err())
	}
	return resp, err
}

func (p *trustingPool) applyRoots() {
	p.mu.Lock()
	defer p.mu.Unlock()
	roots, next := p.roots.Value(), p.current.Load().Clone()
	next.TLSClientConfig = cmp.Or(next.TLSClientConfig, &tls.Config{MinVersion: tls.VersionTLS12})
	if !roots.Pool.Equal(next.TLSClientConfig.RootCAs) {
		next.TLSClientConfig.RootCAs = roots.Pool
		p.current.Swap(next).CloseIdleConnections()
	}
	p.applied.Store(roots)
}
