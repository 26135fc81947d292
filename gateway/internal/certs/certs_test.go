package certs

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
	testcerts "github.com/strandline-io/strandline/testenv/certs"
)

func TestExpiredFilesDoNotReplaceValidOnes(t *testing.T) {
	for _, expired := range []string{"certificate", "authority"} {
		bubble.Test(t, func(t *testing.T) {
			old := testcerts.New(t)
			oldCert, oldKey := old.Issue("old")
			time.Sleep(2 * time.Hour)
			ca := testcerts.New(t)
			cert, key := ca.Issue("valid")
			k, err := Load(Files{CertFile: cert, KeyFile: key, ClientCAFile: ca.File})
			if err != nil {
				t.Fatal(err)
			}
			own, pool := k.Current()
			if expired == "authority" {
				err = os.Rename(old.File, ca.File)
			} else {
				err = errors.Join(os.Rename(oldCert, cert), os.Rename(oldKey, key))
			}
			if err != nil {
				t.Fatal(err)
			}
			_, err = k.Reload()
			nowOwn, nowPool := k.Current()
			if !strings.Contains(fmt.Sprint(err), " expired at ") || nowOwn.Leaf != own.Leaf || nowPool != pool {
				t.Errorf("an expired %s was accepted: %v", expired, err)
			}
		})
	}
}

func TestChainExpiresWithItsEarliestCertificate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		issuer, want := testcerts.New(t), time.Now().Add(time.Hour)
		time.Sleep(30 * time.Minute)
		cert, key := issuer.Issue("leaf")
		files := Files{CertFile: cert, KeyFile: key}
		alone, err := Load(files)
		leaf, _ := os.ReadFile(cert)
		intermediate, _ := os.ReadFile(issuer.File)
		if err := errors.Join(err, os.WriteFile(cert, append(leaf, intermediate...), 0o600)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(45 * time.Minute)
		chained, err := Load(files)
		if err != nil {
			t.Fatal(err)
		}
		if !chained.Expires().Equal(want) {
			t.Errorf("the chain expires at %v, want %v", chained.Expires(), want)
		}
		if _, err := alone.Reload(); !strings.Contains(fmt.Sprint(err), " expired at ") {
			t.Errorf("an expired chain replaced a valid one: %v", err)
		}
	})
}

func TestOnlyTheIssuersExpiryRejectsARenewal(t *testing.T) {
	now := time.Now().Truncate(time.Second)
	day := func(n int) time.Time { return now.Add(time.Duration(n) * 24 * time.Hour) }
	public, private, _ := ed25519.GenerateKey(rand.Reader)
	raw, _ := x509.MarshalPKCS8PrivateKey(private)
	key := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: raw})
	issue := func(subject, issuer string, from, until int) string {
		c := &x509.Certificate{Subject: pkix.Name{CommonName: subject}, NotBefore: day(from), NotAfter: day(until)}
		parent := &x509.Certificate{Subject: pkix.Name{CommonName: issuer}}
		der, err := x509.CreateCertificate(rand.Reader, c, parent, public, private)
		if err != nil {
			t.Fatal(err)
		}
		return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	}
	leaf, issuer := issue("node", "issuer", -5, 90), issue("issuer", "root", -99, 80)
	old, err := Files{}.parse([]byte(leaf+issuer), key, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		chain   string
		expires int // 0: rejected
	}{
		"an old cross-signature":      {issuer + issue("root", "old root", -99, -9), -9},
		"a recent cross-signature":    {issuer + issue("root", "old root", -99, -1), -1},
		"a cross-signature, for now":  {issuer + issue("root", "old root", -99, 3), 3},
		"an issuer that was replaced": {issue("issuer", "old root", -99, -1) + issuer, 80},
		"an expired issuer":           {issue("issuer", "root", -99, -9), 0},
	} {
		next, err := Files{}.parse([]byte(leaf+c.chain), key, nil, old)
		if (err != nil) != (c.expires == 0) || err == nil && !next.expiry.chain.Equal(day(c.expires)) {
			t.Errorf("%s: %+v, %v", name, next, err)
		}
	}
}
