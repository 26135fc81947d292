package s3wire

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

const rootsInterval = 10 * time.Second

// trustingPool is a connection pool that follows changes of the trust roots. The TLS settings of an
// http.Transport must not change while it is in use, so new roots get a new one.
type trustingPool struct {
	roots   func() (*x509.CertPool, error) // nil if they never change
	current atomic.Pointer[http.Transport]

	mu     sync.Mutex // guards loaded, and serializes changes of current
	loaded time.Time
}

func newTrustingPool(roots func() (*x509.CertPool, error), first *http.Transport) *trustingPool {
	p := &trustingPool{roots: roots}
	p.current.Store(first)
	return p
}

// RoundTrip sends req once. If the server's certificate is rejected, a retry uses the newest roots.
func (p *trustingPool) RoundTrip(req *http.Request) (*http.Response, error) {
	_ = p.reload(rootsInterval) // An unreadable file matters only once the previous roots fail.
	resp, err := p.current.Load().RoundTrip(req)
	if _, rejected := errors.AsType[*tls.CertificateVerificationError](err); rejected {
		err = errors.Join(err, p.reload(0))
	}
	return resp, err
}

func (p *trustingPool) reload(maxAge time.Duration) error {
	if p.roots == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.loaded) < maxAge {
		return nil
	}
	p.loaded = time.Now()
	roots, err := p.roots()
	if err != nil {
		return err
	}
	next := p.current.Load().Clone()
	next.TLSClientConfig = cmp.Or(next.TLSClientConfig, &tls.Config{MinVersion: tls.VersionTLS12})
	if !roots.Equal(next.TLSClientConfig.RootCAs) {
		next.TLSClientConfig.RootCAs = roots
		p.current.Swap(next).CloseIdleConnections()
	}
	return nil
}
