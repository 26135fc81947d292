package policies

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/wasm"
)

// Signatures let the operator restrict which modules load, regardless of who can write to the
// bucket or reach the admin API. Only Options.RequireSignature determines whether one is required.
// It is verified before the module is parsed.

// Keys are the trusted public keys for module signatures.
type Keys []ed25519.PublicKey

// ParseKeys parses comma-separated public keys. Each is a base64 SubjectPublicKeyInfo (RFC 8410),
// as in the body of a PEM file.
func ParseKeys(text string) (Keys, error) {
	var out Keys
	for word := range strings.SplitSeq(text, ",") {
		if word = strings.TrimSpace(word); word == "" {
			continue
		}
		raw, err := base64.StdEncoding.DecodeString(word)
		if err != nil {
			return nil, fmt.Errorf("key %q is not valid base64: %w", word, err)
		}
		parsed, err := x509.ParsePKIXPublicKey(raw)
		key, ok := parsed.(ed25519.PublicKey)
		if err != nil || !ok {
			return nil, fmt.Errorf("key %q is not an Ed25519 public key; use the line between BEGIN and END in the output of `openssl pkey -in KEY -pubout`", word)
		}
		out = append(out, key)
	}
	return out, nil
}

// signed returns the message to sign. The digest covers the manifest's name and version.
func signed(digest string) []byte { return []byte("strandline policy 1\x00" + digest) }

// Sign returns the base64 signature of a module.
func Sign(key ed25519.PrivateKey, module []byte) string {
	return base64.StdEncoding.EncodeToString(ed25519.Sign(key, signed(wasm.DigestOf(module))))
}

// Check returns an error unless one of the keys has signed the module with this digest.
func (k Keys) Check(digest, signature string) error {
	if signature = strings.TrimSpace(signature); signature == "" {
		return plugins.Fail(plugins.Signature, "module %s has no signature; create one with `strandline policy sign`", digest)
	}
	raw, err := base64.StdEncoding.DecodeString(signature)
	if err != nil || len(raw) != ed25519.SignatureSize {
		return plugins.Fail(plugins.Signature, "the signature of module %s is malformed: expected %d bytes in base64", digest, ed25519.SignatureSize)
	}
	for _, key := range k {
		if ed25519.Verify(key, signed(digest), raw) {
			return nil
		}
	}
	return plugins.Fail(plugins.Signature, "module %s is not signed by a key of policies.keys: sign it with `strandline policy sign`, and try again", digest)
}

// maxSignature limits the size of a signature object, including white space.
const maxSignature = 1 << 10

// admit rejects an untrusted signature, and a missing one if signatures are required.
func (c *Catalog) admit(op, digest, signature string) error {
	if len(signature) > maxSignature {
		return tiers.E(tiers.InvalidRequest, op, digest, "%w",
			plugins.Fail(plugins.Signature, "the signature has %d bytes; the limit is %d",
				len(signature), maxSignature))
	}
	if !c.o.RequireSignature && (signature == "" || len(c.o.Keys) == 0) {
		return nil
	}
	if err := c.o.Keys.Check(digest, signature); err != nil {
		return tiers.E(tiers.InvalidRequest, op, digest, "%w", err)
	}
	return nil
}

func signatureOf(digest string) string { return strings.TrimSuffix(keyOf(digest), ".wasm") + ".sig" }

// checkSignature verifies the signature stored in the bucket.
func (c *Catalog) checkSignature(ctx context.Context, b remote.Bucket, digest string) error {
	var signature string
	_, corrupt, err := remote.ReadSound(ctx, b, signatureOf(digest), maxSignature, func(raw []byte) error {
		signature = string(raw)
		return c.o.Keys.Check(digest, signature)
	})
	switch {
	case err != nil:
		return tiers.E(tiers.RemoteUnavailable, "read signature", digest, "%w", err)
	case errors.Is(corrupt, remote.ErrNotFound):
		return plugins.Fail(plugins.Signature, "module %s is not signed: sign it with `strandline policy sign`, and push it again", digest)
	}
	return corrupt
}
