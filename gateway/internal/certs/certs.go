// Package certs loads the TLS certificates of listeners and identifies TLS clients.
package certs

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// ReloadInterval is how often listeners check their files for changes.
const ReloadInterval = 10 * time.Second

// Files names the PEM files of a listener.
type Files struct {
	CertFile, KeyFile string
	ClientCAFile      string // if empty, client certificates are not requested
	ClientsMust       bool   // reject clients without a certificate
}

// Keyring holds the last valid contents of Files. It is safe for concurrent use.
type Keyring struct {
	files   Files
	check   func(*tls.Config) error // may be nil
	current atomic.Pointer[tls.Config]

	mu        sync.Mutex // guards the fields below
	seen      [sha256.Size]byte
	caExpires time.Time
	warned    time.Time // of the last warning about expiry
}

// Load reads the files, which must be valid.
func Load(files Files) (*Keyring, error) { return LoadChecked(files, nil) }

// LoadChecked is Load with a further check of the files, which also applies to each reload.
func LoadChecked(files Files, check func(*tls.Config) error) (*Keyring, error) {
	k := &Keyring{files: files, check: check}
	_, err := k.Reload()
	return k, err
}

// Config returns a server configuration that uses the current certificate for each handshake.
func (k *Keyring) Config() *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return k.current.Load(), nil },
	}
}

// Current returns the last valid certificate and CAs.
func (k *Keyring) Current() (tls.Certificate, *x509.CertPool) {
	c := k.current.Load()
	return c.Certificates[0], c.ClientCAs
}

// Expires returns the expiry time of the current certificate.
func (k *Keyring) Expires() time.Time { return k.current.Load().Certificates[0].Leaf.NotAfter }

// Reload reads the files and reports whether they changed. After an error the previous certificate
// stays in use, because files that are replaced one by one are briefly inconsistent.
func (k *Keyring) Reload() (changed bool, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	var texts [3][]byte
	for i, path := range []string{k.files.CertFile, k.files.KeyFile, k.files.ClientCAFile} {
		if path != "" {
			if texts[i], err = os.ReadFile(path); err != nil {
				err = fmt.Errorf("read certificate: %w", err)
				texts[i] = []byte(err.Error())
				break
			}
		}
	}
	sum := sha256.Sum256(bytes.Join(texts[:], []byte{0}))
	if sum == k.seen {
		return false, nil
	}
	k.seen = sum
	if err != nil {
		return true, err
	}
	c, err := k.files.parse(texts[0], texts[1], texts[2])
	if err == nil && k.check != nil {
		err = k.check(c)
	}
	if err != nil {
		return true, err
	}
	k.caExpires, k.warned = lastExpiry(texts[2]), time.Time{}
	k.current.Store(c)
	return true, nil
}

func (f Files) parse(certificate, key, authorities []byte) (*tls.Config, error) {
	pair, err := tls.X509KeyPair(certificate, key)
	if err != nil {
		return nil, fmt.Errorf("%s and %s are not a valid certificate and key pair: %w", f.CertFile, f.KeyFile, err)
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}}
	if f.ClientCAFile == "" {
		return c, nil
	}
	c.ClientCAs = x509.NewCertPool()
	if !c.ClientCAs.AppendCertsFromPEM(authorities) {
		return nil, fmt.Errorf("%s contains no CA certificate", f.ClientCAFile)
	}
	// A session ticket would admit a client whose CA is no longer trusted.
	c.SessionTicketsDisabled = true
	c.ClientAuth = tls.VerifyClientCertIfGiven
	if f.ClientsMust {
		c.ClientAuth = tls.RequireAndVerifyClientCert
	}
	return c, nil
}

// lastExpiry returns when no certificate of a bundle is valid any more. Earlier times would raise
// false alarms, because a replaced CA often stays in the file.
func lastExpiry(bundle []byte) (last time.Time) {
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil && c.NotAfter.After(last) {
			last = c.NotAfter
		}
	}
	return last
}
