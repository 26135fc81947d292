package certs

import (
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"
)

// attributeSET is a relative distinguished name. Package asn1 requires the suffix.
type attributeSET []struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// Subject formats a DER-encoded name according to RFC 2253, as Kafka does for TLS principals.
// pkix.Name is unsuitable: it reorders attributes, drops repeated CNs and knows other keywords.
func Subject(der []byte) (string, error) {
	var names []attributeSET
	if _, err := asn1.Unmarshal(der, &names); err != nil {
		return "", fmt.Errorf("parse certificate subject: %w", err)
	}
	keywords := map[string]string{
		"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET", "2.5.4.10": "O", "2.5.4.11": "OU",
		"0.9.2342.19200300.100.1.1": "UID", "0.9.2342.19200300.100.1.25": "DC",
	}
	var parts []string
	for _, name := range slices.Backward(names) {
		var attributes []string
		for _, a := range name {
			keyword, value := keywords[a.Type.String()], ""
			if _, err := asn1.Unmarshal(a.Value.FullBytes, &value); err != nil || keyword == "" {
				attributes = append(attributes, fmt.Sprintf("%s=#%x", a.Type, a.Value.FullBytes))
			} else {
				attributes = append(attributes, keyword+"="+escape(value))
			}
		}
		parts = append(parts, strings.Join(attributes, "+"))
	}
	return strings.Join(parts, ","), nil
}

func escape(value string) string {
	var b strings.Builder
	for i, r := range value {
		if strings.ContainsRune(`,=+<>#;"\`, r) || r == ' ' && (i == 0 || i == len(value)-1) {
			b.WriteByte('\\')
		}
		b.WriteRune(r)
	}
	return b.String()
}
