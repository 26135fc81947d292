package policies

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/wasm"
)

// key is a private key made of a letter, and its public one as operators have it.
func key(t *testing.T, letter string) (ed25519.PrivateKey, string) {
	t.Helper()
	private := ed25519.NewKeyFromSeed([]byte(strings.Repeat(letter, ed25519.SeedSize)))
	public, err := x509.MarshalPKIXPublicKey(private.Public())
	if err != nil {
		t.Fatal(err)
	}
	return private, base64.StdEncoding.EncodeToString(public)
}

func yes(b *bool) bool { return b != nil && *b }

// TestSignatures: if signatures are required, a module without a trusted one is neither stored nor
// run, however it got into the bucket. A signed module runs.
func TestSignatures(t *testing.T) {
	r := newRig(t)
	builtinPrefix, public := key(t, "a")
	other, another := key(t, "b")
	theirs, _ := key(t, "x")
	keys, err := ParseKeys(public + ", " + another)
	if err != nil || len(keys) != 2 {
		t.Fatal(keys, err)
	}
	old := r.push(t, "unsigned", "1")
	if old.Signed != nil {
		t.Errorf("without keys it is signed: %v", *old.Signed)
	}
	r.o.Keys, r.o.RequireSignature = keys, true
	clear(r.known)
	one, two := moody(t, "keep", "1"), moody(t, "keep", "2")
	for name, signature := range map[string]string{
		"none": "", "nonsense": "!", "of a stranger": Sign(theirs, one), "of another module": Sign(builtinPrefix, two), "of another length": base64.StdEncoding.EncodeToString([]byte("short")),
	} {
		if _, err := r.Push(t.Context(), one, signature, false); plugins.ClassOf(err) != plugins.Signature || tiers.KindOf(err) != tiers.InvalidRequest {
			t.Errorf("%s: %v", name, err)
		}
	}
	for module, k := range map[string]ed25519.PrivateKey{string(one): builtinPrefix, string(two): other} {
		m, err := r.Push(t.Context(), []byte(module), Sign(k, []byte(module)), false)
		if err != nil || !yes(m.Signed) {
			t.Fatalf("%+v, %v", m, err)
		}
		if err := r.Try(t.Context(), partition.Policy{Module: m.Digest, Settings: "{}"}); err != nil {
			t.Error(err)
		}
	}
	unsigned := partition.Policy{Module: old.Digest, Settings: "{}"}
	if err := r.Try(t.Context(), unsigned); plugins.ClassOf(err) != plugins.Signature {
		t.Errorf("a module from before: %v", err)
	}
	if _, err := r.bucket.Put(t.Context(), signatureOf(old.Digest), remote.BytesBody([]byte(Sign(builtinPrefix, one))), remote.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := r.Try(t.Context(), unsigned); plugins.ClassOf(err) != plugins.Signature {
		t.Errorf("with the signature of another one: %v", err)
	}
	all, err := r.List(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range all {
		if strings.HasPrefix(m.Digest, "sha256:") && yes(m.Signed) != (m.Digest != old.Digest) || m.Digest == old.Digest && plugins.ClassOf(m.Err) != plugins.Signature {
			t.Errorf("%s: signed %v, %v", m, m.Signed, m.Err)
		}
	}
	if err := r.Try(t.Context(), partition.Policy{Module: "builtin:time-size", Settings: "{}"}); err != nil {
		t.Errorf("a policy of the program: %v", err)
	}
}

// TestSignatureFormat: what was signed once stays signed.
func TestSignatureFormat(t *testing.T) {
	private, public := key(t, "a")
	const digest = "sha256:0000000000000000000000000000000000000000000000000000000000000000"
	keys, err := ParseKeys(public)
	if err != nil {
		t.Fatal(err)
	}
	const want = "ycTJkHWfkmUyCnOFL6ZQom64RqI+DCXhwPvyygVkKuFltch5ragX6CjdMgq+ghtKVZFEW1LrOGAnU99kCHN7Ag=="
	if got := base64.StdEncoding.EncodeToString(ed25519.Sign(private, signed(digest))); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if err := keys.Check(digest, want); err != nil {
		t.Error(err)
	}
	if Sign(private, []byte("x")) == Sign(private, []byte("y")) || wasm.DigestOf([]byte("x")) == digest {
		t.Error("two modules have one signature")
	}
}

func TestParseKeys(t *testing.T) {
	_, public := key(t, "a")
	for text, want := range map[string]int{"": 0, " , ": 0, public: 1, public + "," + public: 2, "x": -1, "aGVsbG8=": -1, public[:20]: -1} {
		if keys, err := ParseKeys(text); (err != nil) != (want < 0) || err == nil && len(keys) != want {
			t.Errorf("%q: %d keys, %v", text, len(keys), err)
		}
	}
}
