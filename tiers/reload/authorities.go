package reload

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"time"
)

// Authorities is the value of a file of CA certificates.
type Authorities struct {
	Pool *x509.CertPool
	// Expires is when no certificate of the file is valid any more. Earlier times would raise false alarms,
	// because a replaced CA often stays in the file.
	Expires time.Time
}

// LoadAuthorities loads a file of CA certificates, which are trusted in addition to base.
func LoadAuthorities(path string, base *x509.CertPool) (*Files[Authorities], error) {
	return Load(func(contents [][]byte, old *Authorities) (*Authorities, error) {
		return ParseAuthorities(path, contents[0], base.Clone(), old)
	}, path)
}

// ParseAuthorities adds the certificates of a file to pool. It rejects a file that has expired, unless old is
// nil or has expired too.
func ParseAuthorities(path string, text []byte, pool *x509.CertPool, old *Authorities) (*Authorities, error) {
	text = tidy(text)
	if !pool.AppendCertsFromPEM(text) {
		fault := cmp.Or(certificateFault(text), "has only certificates that cannot be parsed")
		return nil, fmt.Errorf("%s contains no CA certificate in PEM format: it %s", path, fault)
	}
	a := &Authorities{Pool: pool}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil && c.NotAfter.After(a.Expires) {
			a.Expires = c.NotAfter
		}
	}
	if now := time.Now(); old != nil && now.After(a.Expires) && !now.After(old.Expires) {
		return nil, fmt.Errorf("the last CA in %s expired at %s", path, a.Expires.Format(time.RFC3339))
	}
	return a, nil
}
