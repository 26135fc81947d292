// Package certs writes TLS certificates for tests, signed by a temporary authority and valid for
// an hour.
package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// Authority signs certificates.
type Authority struct {
	File string // its own certificate
	Pool *x509.CertPool

	tb   testing.TB
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// New returns an authority whose files are in the test's temporary directory.
func New(tb testing.TB) *Authority {
	tb.Helper()
	a := &Authority{File: filepath.Join(tb.TempDir(), "ca.pem"), Pool: x509.NewCertPool(), tb: tb}
	own := &x509.Certificate{Subject: pkix.Name{CommonName: "authority of a test"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	a.cert, a.key = own, a.newKey()
	a.cert = a.sign(own, a.key, a.File)
	a.Pool.AddCert(a.cert)
	return a
}

// Issue creates a server and client certificate for localhost and 127.0.0.1, and returns the paths
// of the certificate and its key.
func (a *Authority) Issue(name string) (certFile, keyFile string) {
	a.tb.Helper()
	dir, key := a.tb.TempDir(), a.newKey()
	certFile, keyFile = filepath.Join(dir, name+".pem"), filepath.Join(dir, name+".key")
	names := []string{"localhost"}
	if strings.HasSuffix(name, ".internal") { // identifies a node to its peers
		names = append(names, name)
	}
	a.sign(&x509.Certificate{
		Subject: pkix.Name{CommonName: name}, DNSNames: names, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, key, certFile)
	raw, err := x509.MarshalPKCS8PrivateKey(key)
	a.must(err)
	a.write(keyFile, "PRIVATE KEY", raw)
	return certFile, keyFile
}

func (a *Authority) newKey() *ecdsa.PrivateKey {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	a.must(err)
	return key
}

// sign fills in the rest of c and writes it to a file.
func (a *Authority) sign(c *x509.Certificate, key *ecdsa.PrivateKey, file string) *x509.Certificate {
	now := time.Now()
	c.SerialNumber, c.NotBefore, c.NotAfter = big.NewInt(now.UnixNano()), now.Add(-time.Hour), now.Add(time.Hour)
	der, err := x509.CreateCertificate(rand.Reader, c, a.cert, &key.PublicKey, a.key)
	a.must(err)
	a.write(file, "CERTIFICATE", der)
	out, err := x509.ParseCertificate(der)
	a.must(err)
	return out
}

func (a *Authority) write(file, kind string, raw []byte) {
	a.must(os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: raw}), 0o600))
}

func (a *Authority) must(err error) {
	a.tb.Helper()
	if err != nil {
		a.tb.Fatal(err)
	}
}
