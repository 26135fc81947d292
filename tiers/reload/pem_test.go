package reload_test

import (
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/testenv/certs"
	"github.com/strandline-io/strandline/tiers/reload"
)

func TestFormsOfCertificatesAndKeys(t *testing.T) {
	read := func(file string) string {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	der := func(text string) string {
		block, _ := pem.Decode([]byte(text))
		return string(block.Bytes)
	}
	opaque := func(kind string, headers map[string]string) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Headers: headers, Bytes: []byte("opaque")}))
	}
	authority := certs.New(t)
	certFile, keyFile := authority.Issue("node")
	_, otherFile := authority.Issue("other")
	ca, cert, key := read(authority.File), read(certFile), read(keyFile)

	for name, chain := range map[string]string{
		"byte order marks": "\ufeff" + cert + "\ufeff" + ca,
		"no final newline": strings.TrimSpace(cert) + ca,
		"CRLF":             strings.ReplaceAll(cert+ca, "\n", "\r\n"),
		"with its key":     "Bag Attributes\n" + key + "subject=node\n" + cert + ca,
	} {
		pair, err := reload.ParseKeyPair("c", "k", []byte(chain), []byte("\ufeff"+key))
		if err != nil || len(pair.Certificate) != 2 {
			t.Fatalf("%s: %d certificates, %v", name, len(pair.Certificate), err)
		}
		trusted, err := reload.ParseAuthorities("c", []byte(chain), x509.NewCertPool(), nil)
		if err == nil {
			_, err = pair.Leaf.Verify(x509.VerifyOptions{Roots: trusted.Pool})
		}
		if err != nil {
			t.Errorf("%s as authorities: %v", name, err)
		}
	}

	for want, text := range map[string]string{
		"is empty":                    "\n",
		"is not in PEM format":        "<html>",
		"a certificate in DER format": der(cert),
		"PKCS #12":                    "\x30\x05\x02\x01\x03\x30\x00",
		"PKCS #7 bundle in DER":       "\x30\x0b\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02",
		"PKCS #7 bundle;":             opaque("PKCS7", nil),
		"Java keystore":               "\xfe\xed\xfe\xed\x00\x00\x00\x02",
		"UTF-16":                      "\xff\xfe-\x00",
		"base64 again":                base64.StdEncoding.EncodeToString([]byte(cert)),
		"in place of its line breaks": strings.ReplaceAll(cert, "\n", `\n`),
		"malformed PEM block":         cert[:len(cert)/2],
		"signing request":             opaque("CERTIFICATE REQUEST", nil),
		"trust settings":              opaque("TRUSTED CERTIFICATE", nil),
		"swapped":                     key,
	} {
		_, asPair := reload.ParseKeyPair("c", "k", []byte(text), []byte(key))
		_, asAuthority := reload.ParseAuthorities("c", []byte(text), x509.NewCertPool(), nil)
		if !strings.Contains(fmt.Sprint(asPair), want) || !strings.Contains(fmt.Sprint(asAuthority), want) {
			t.Errorf("want %q in %v, and in %v", want, asPair, asAuthority)
		}
	}

	for _, c := range []struct{ cert, key, want string }{
		{cert, opaque("ENCRYPTED PRIVATE KEY", nil), "key file is encrypted"},
		{cert, opaque("EC PRIVATE KEY", map[string]string{"Proc-Type": "4,ENCRYPTED"}), "key file is encrypted"},
		{cert, opaque("OPENSSH PRIVATE KEY", nil), "SSH key"},
		{cert, der(key), "a key in DER format"},
		{cert, cert, `"CERTIFICATE" instead of a private key`},
		{cert, read(otherFile), "does not match"},
		{ca + cert, key, "belongs to certificate 2"},
	} {
		_, err := reload.ParseKeyPair("c", "k", []byte(c.cert), []byte(c.key))
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("want %q in %v", c.want, err)
		}
	}
}
