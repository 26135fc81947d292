// Package issuer is an OpenID Connect issuer for tests. It serves on loopback, or in memory as an
// http.RoundTripper.
package issuer

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

// Audience is the audience of a token unless its claims name another.
const Audience = "kafka"

// Issuer signs tokens and publishes its key. It is safe for concurrent use.
type Issuer struct {
	URL     string
	Life    time.Duration // of a token; set it before use
	Down    atomic.Bool   // every request fails
	Fetches atomic.Int64  // of the keys, including failed ones
	Issued  atomic.Int64  // tokens from /token

	tb  testing.TB
	mu  sync.Mutex
	key jose.JSONWebKey
}

// New returns an issuer without a listener.
func New(tb testing.TB) *Issuer {
	tb.Helper()
	i := &Issuer{URL: "https://issuer.test", Life: time.Hour, tb: tb}
	i.Rotate()
	return i
}

// Start returns an issuer that listens on loopback until the test ends.
func Start(tb testing.TB) *Issuer {
	tb.Helper()
	i := New(tb)
	server := httptest.NewUnstartedServer(i)
	i.URL = "http://" + server.Listener.Addr().String()
	server.Start()
	tb.Cleanup(server.Close)
	return i
}

func (i *Issuer) must(err error) {
	if err != nil {
		i.tb.Error(err)
	}
}

// Rotate replaces the key with an ES256 key.
func (i *Issuer) Rotate() {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	i.must(err)
	i.Use(jose.JSONWebKey{Key: key, KeyID: rand.Text(), Algorithm: string(jose.ES256), Use: "sig"})
}

// Use replaces the key with a private key that names its algorithm.
func (i *Issuer) Use(key jose.JSONWebKey) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.key = key
}

// Key returns the private key.
func (i *Issuer) Key() jose.JSONWebKey {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.key
}

// Token signs a token for a subject. claims add to the defaults, and nil values remove them.
func (i *Issuer) Token(subject string, claims map[string]any) string {
	now, key := time.Now(), i.Key()
	all := map[string]any{"iss": i.URL, "sub": subject, "aud": Audience, "iat": now.Unix(), "exp": now.Add(i.Life).Unix()}
	maps.Copy(all, claims)
	maps.DeleteFunc(all, func(_ string, v any) bool { return v == nil })
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.SignatureAlgorithm(key.Algorithm), Key: key}, nil)
	i.must(err)
	token, err := jwt.Signed(signer).Claims(all).Serialize()
	i.must(err)
	return token
}

// ServeHTTP serves the discovery document, the keys, and at /token the client credentials grant, which
// accepts any secret.
func (i *Issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var body any
	switch r.URL.Path {
	case "/.well-known/openid-configuration":
		body = map[string]string{"issuer": i.URL, "jwks_uri": i.URL + "/keys"}
	case "/keys":
		i.Fetches.Add(1)
		key := i.Key()
		body = map[string]any{"keys": []any{map[string]string{"kty": "unknown"}, key.Public()}}
	case "/token":
		i.Issued.Add(1)
		client, _, _ := r.BasicAuth()
		body = map[string]any{"access_token": i.Token(client, nil), "token_type": "Bearer", "expires_in": i.Life.Seconds()}
	}
	if body == nil || i.Down.Load() {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(body) // The client has left.
}

// RoundTrip serves a request without a network.
func (i *Issuer) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	i.ServeHTTP(w, r)
	return w.Result(), nil
}
