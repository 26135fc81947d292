package reload

// Certificates and keys are handed out in many forms, and crypto/tls has the same few errors for all that it
// cannot read. This file names the form, and the way to convert it.

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
)

// ParseKeyPair is tls.X509KeyPair for the contents of two files, with an error that names the cause and the remedy.
func ParseKeyPair(certFile, keyFile string, certificate, key []byte) (tls.Certificate, error) {
	certificate, key = tidy(certificate), tidy(key)
	pair, err := tls.X509KeyPair(certificate, key)
	if err == nil {
		return pair, nil
	}
	invalid := certFile + " and " + keyFile + " are not a valid certificate and key pair"
	if fault := certificateFault(certificate); fault != "" {
		return pair, fmt.Errorf("%s: the certificate file %s", invalid, fault)
	}
	if fault := keyFault(key); fault != "" {
		return pair, fmt.Errorf("%s: the key file %s", invalid, fault)
	}
	for i, b := range blocksOf(certificate, "CERTIFICATE") {
		if _, mismatch := tls.X509KeyPair(pem.EncodeToMemory(b), key); mismatch == nil {
			return pair, fmt.Errorf("%s: the key belongs to certificate %d of the file; put that certificate first, "+
				"followed by its issuers", invalid, i+1)
		}
	}
	return pair, fmt.Errorf("%s: %w", invalid, err)
}

// tidy repairs what editors and cat do to PEM files. Package pem would silently skip the affected blocks.
func tidy(text []byte) []byte {
	text = bytes.ReplaceAll(text, []byte("\ufeff-----BEGIN "), []byte("-----BEGIN "))
	return bytes.ReplaceAll(text, []byte("----------BEGIN "), []byte("-----\n-----BEGIN "))
}

// blocksOf returns the PEM blocks whose type ends with suffix.
func blocksOf(text []byte, suffix string) (blocks []*pem.Block) {
	for b, rest := pem.Decode(text); b != nil; b, rest = pem.Decode(rest) {
		if strings.HasSuffix(b.Type, suffix) {
			blocks = append(blocks, b)
		}
	}
	return blocks
}

// certificateFault says why a file has no certificate. It returns an empty string if the file has one.
func certificateFault(text []byte) string {
	blocks := blocksOf(text, "")
	switch {
	case len(blocks) == 0:
		return encodingFault(text)
	case slices.ContainsFunc(blocks, func(b *pem.Block) bool { return b.Type == "CERTIFICATE" }):
		return ""
	}
	switch kind := blocks[0].Type; {
	case kind == "PKCS7":
		return "is a PKCS #7 bundle; convert it with `openssl pkcs7 -print_certs -in FILE`"
	case kind == "TRUSTED CERTIFICATE":
		return "has OpenSSL's trust settings; remove them with `openssl x509 -in FILE`"
	case strings.HasSuffix(kind, "CERTIFICATE REQUEST"):
		return "is a signing request; use the certificate that the authority issued for it"
	case len(blocksOf(text, "PRIVATE KEY")) > 0:
		return "has only a private key; check whether the files are swapped"
	default:
		return fmt.Sprintf("has a PEM block of type %.40q instead of a certificate", kind)
	}
}

// keyFault says why a file has no usable private key. It returns an empty string if it finds no cause.
func keyFault(text []byte) string {
	blocks, keys := blocksOf(text, ""), blocksOf(text, "PRIVATE KEY")
	switch {
	case len(blocks) == 0:
		return encodingFault(text)
	case len(keys) == 0:
		return fmt.Sprintf("has a PEM block of type %.40q instead of a private key", blocks[0].Type)
	case keys[0].Type == "ENCRYPTED PRIVATE KEY", strings.Contains(keys[0].Headers["Proc-Type"], "ENCRYPTED"):
		return "is encrypted with a passphrase; decrypt it with `openssl pkey -in FILE`"
	case keys[0].Type == "OPENSSH PRIVATE KEY":
		return "is an SSH key; use the key for which the certificate was issued"
	}
	return ""
}

// encodingFault describes a file without a PEM block.
func encodingFault(text []byte) string {
	const begin = "-----BEGIN "
	decoded, _ := base64.StdEncoding.DecodeString(string(bytes.TrimSpace(text))) // a prefix is enough
	switch {
	case len(bytes.TrimSpace(text)) == 0:
		return "is empty"
	case bytes.HasPrefix(text, []byte("\xfe\xed\xfe\xed")), bytes.HasPrefix(text, []byte("\xce\xce\xce\xce")):
		return "is a Java keystore; convert it with `keytool -importkeystore -deststoretype PKCS12`, " +
			"and the result with `openssl pkcs12 -noenc -in FILE`"
	case bytes.HasPrefix(text, []byte("\xff\xfe")), bytes.HasPrefix(text, []byte("\xfe\xff")):
		return "is encoded in UTF-16; save it as UTF-8"
	case bytes.Contains(decoded, []byte(begin)):
		return "is PEM that was encoded in base64 again; decode it with `base64 -d FILE`"
	case bytes.Contains(text, []byte(`-----\n`)):
		return `has \n in place of its line breaks`
	case bytes.Contains(text, []byte(begin)):
		return "has a malformed PEM block; check that it is complete, has its line breaks and is not indented"
	}
	return binaryFault(text)
}

func binaryFault(der []byte) string {
	if _, err := x509.ParseCertificate(der); err == nil {
		return "is a certificate in DER format; convert it with `openssl x509 -inform DER -in FILE`"
	}
	// The other formats are sequences that begin with a version or an object identifier.
	var versioned struct{ Version int }
	var typed struct{ Type asn1.ObjectIdentifier }
	if _, err := asn1.Unmarshal(der, &typed); err == nil {
		return "is a PKCS #7 bundle in DER format; convert it with `openssl pkcs7 -inform DER -print_certs -in FILE`"
	}
	switch _, err := asn1.Unmarshal(der, &versioned); {
	case err != nil:
		return "is not in PEM format"
	case versioned.Version == 3:
		return "is a PKCS #12 archive; convert it with `openssl pkcs12 -noenc -in FILE`"
	}
	return "is a key in DER format; convert it with `openssl pkey -inform DER -in FILE`"
}
