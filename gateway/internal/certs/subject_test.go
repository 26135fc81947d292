package certs

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"strings"
	"testing"
)

func FuzzSubject(f *testing.F) {
	cn, dc := asn1.ObjectIdentifier{2, 5, 4, 3}, asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 25}
	for want, name := range map[string]pkix.RDNSequence{
		"CN=ana,CN=Users,DC=org": {{{Type: dc, Value: "org"}}, {{Type: cn, Value: "Users"}}, {{Type: cn, Value: "ana"}}},
		`CN=\ ana\,DC\=org`:      {{{Type: cn, Value: " ana,DC=org"}}},
		"2.5.4.5=#130137":        {{{Type: asn1.ObjectIdentifier{2, 5, 4, 5}, Value: "7"}}},
	} {
		der, err := asn1.Marshal(name)
		if err != nil {
			f.Fatal(err)
		}
		if got, err := Subject(der); got != want {
			f.Errorf("got %q, %v; want %q", got, err, want)
		}
		f.Add(der)
	}
	f.Fuzz(func(t *testing.T, der []byte) {
		if got, _ := Subject(der); strings.Trim(got, ",") != "" && !strings.Contains(got, "=") {
			t.Errorf("subject %q could be the name of a SASL user", got)
		}
	})
}
