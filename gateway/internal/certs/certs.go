// Package certs loads the TLS certificates of listeners and identifies TLS clients.
package certs

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"sync"
	"time"

	"github.com/strandline-io/strandline/tiers/reload"
)

// Files names the PEM files of a listener.
type Files struct {
	CertFile, KeyFile string
	ClientCAFile      string // if empty, client certificates are not requested
	ClientsMust       bool   // reject clients without a certificate
}

// Keyring holds the last valid contents of Files. It is safe for concurrent use.
type Keyring struct {
	*reload.Files[keys]
	files Files

	mu     sync.Mutex // guards warned
	warned time.Time  // of the last warning about expiry
}

// keys is one version of the files.
type keys struct {
	config      *tls.Config
	expiry      expiry
	authorities *reload.Authorities // nil without ClientCAFile
}

func (k *keys) leaf() *x509.Certificate { return k.config.Certificates[0].Leaf }

// Load reads the files, which must be valid.
func Load(files Files) (*Keyring, error) { return LoadChecked(files, nil) }

// LoadChecked is Load with a further check of the files, which also applies to each reload.
func LoadChecked(files Files, check func(*tls.Config) error) (*Keyring, error) {
	loaded, err := reload.Load(func(texts [][]byte, old *keys) (*keys, error) {
		next, err := files.parse(texts[0], texts[1], texts[2], old)
		if err == nil && check != nil {
			err = check(next.config)
		}
		return next, err
	}, files.CertFile, files.KeyFile, files.ClientCAFile)
	return &Keyring{Files: loaded, files: files}, err
}

// Config returns a server configuration that uses the current certificate for each handshake.
func (k *Keyring) Config() *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return k.Value().config, nil },
	}
}

// Current returns the last valid certificate and CAs.
func (k *Keyring) Current() (tls.Certificate, *x509.CertPool) {
	c := k.Value().config
	return c.Certificates[0], c.ClientCAs
}

// Expires returns the earliest expiry time of the current certificate and its intermediates.
func (k *Keyring) Expires() time.Time { return k.Value().expiry.chain }

// parse rejects a certificate outside its validity period only if old is within its own, so that an expired
// certificate does not keep a node from starting.
func (f Files) parse(certificate, key, authorities []byte, old *keys) (*keys, error) {
	pair, err := reload.ParseKeyPair(f.CertFile, f.KeyFile, certificate, key)
	if err != nil {
		return nil, err
	}
	expires := chainExpiry(pair)
	var trusted *reload.Authorities
	if old != nil {
		if err := f.checkDates(pair.Leaf); err != nil && f.checkDates(old.leaf()) == nil {
			return nil, err
		}
		if now := time.Now(); now.After(expires.required) && !now.After(old.expiry.required) {
			return nil, fmt.Errorf("the chain in %s expired at %s", f.CertFile, expires.required.Format(time.RFC3339))
		}
		trusted = old.authorities
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}}
	if f.ClientCAFile == "" {
		return &keys{config: c, expiry: expires}, nil
	}
	if trusted, err = reload.ParseAuthorities(f.ClientCAFile, authorities, x509.NewCertPool(), trusted); err != nil {
		return nil, err
	}
	// A session ticket would admit a client whose CA is no longer trusted.
	c.SessionTicketsDisabled = true
	c.ClientCAs, c.ClientAuth = trusted.Pool, tls.VerifyClientCertIfGiven
	if f.ClientsMust {
		c.ClientAuth = tls.RequireAndVerifyClientCert
	}
	return &keys{c, expires, trusted}, nil
}

func (f Files) checkDates(c *x509.Certificate) error {
	switch now := time.Now(); {
	case now.After(c.NotAfter):
		return fmt.Errorf("%s expired at %s", f.CertFile, c.NotAfter.Format(time.RFC3339))
	case now.Before(c.NotBefore):
		return fmt.Errorf("%s is not valid before %s", f.CertFile, c.NotBefore.Format(time.RFC3339))
	}
	return nil
}

// expiry is when clients stop accepting a certificate file.
//
// Every client needs the certificate and its issuer. Whether it needs the rest depends on the roots that it trusts:
// authorities often append a cross-signature for old clients, which newer ones ignore. The rest therefore causes
// warnings, but does not keep a renewed certificate from being served.
type expiry struct {
	required time.Time // of the certificate and its issuer
	chain    time.Time // also of the rest
}

func chainExpiry(pair tls.Certificate) expiry {
	// Of several certificates for one authority, a client can use the one that lasts longest.
	authorities := map[string]time.Time{}
	for _, der := range pair.Certificate[1:] {
		// Clients may accept an intermediate that Go cannot parse, so that is no reason to reject the file.
		if c, err := x509.ParseCertificate(der); err == nil && c.NotAfter.After(authorities[string(c.RawSubject)]) {
			authorities[string(c.RawSubject)] = c.NotAfter
		}
	}
	leaf := pair.Leaf
	e := expiry{required: leaf.NotAfter}
	if issuer, ok := authorities[string(leaf.RawIssuer)]; ok && issuer.Before(e.required) {
		e.required = issuer
	}
	e.chain = e.required
	for _, at := range authorities {
		if at.Before(e.chain) {
			e.chain = at
		}
	}
	return e
}
