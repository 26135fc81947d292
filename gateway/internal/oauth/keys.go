package oauth

import (
	"context"
	"crypto/rsa"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	// refreshInterval bounds how long a key that the issuer has withdrawn stays valid.
	refreshInterval = 5 * time.Minute
	// fetchInterval is the least time between two fetches, however many unknown keys clients present.
	fetchInterval = 5 * time.Second
	// retryInterval replaces refreshInterval after a failure.
	retryInterval = 30 * time.Second
	fetchTimeout  = 5 * time.Second

	maxDocumentBytes = 1 << 20
	maxRedirects     = 5
	minRSABits       = 2048
)

var errNoKeys = errors.New("there is no public signing key")

// Options configures a Verifier.
type Options struct {
	Issuer         string // the exact value of the iss claim
	KeysURL        string // empty: from the issuer's discovery document
	Algorithms     []jose.SignatureAlgorithm
	PrincipalClaim string
	AudienceClaim  string // empty: aud
	RequiredClaim  string // if set, Login needs one of RequiredValues in it
	RequiredValues []string
	Transport      http.RoundTripper
	Log            hclog.Logger
	Registerer     prometheus.Registerer // may be nil
}

// Verifier validates tokens while Run is running. It is safe for concurrent use.
type Verifier struct {
	o       Options
	keys    atomic.Pointer[[]jose.JSONWebKey]
	next    atomic.Pointer[fetch] // the fetch that has not started yet
	failure atomic.Pointer[error] // of the last fetch
	fetches *prometheus.CounterVec
}

// fetch is one attempt to get the keys.
type fetch struct {
	wanted chan struct{} // holds a value once a token waits
	done   chan struct{}
	err    error // valid once done is closed
}

func newFetch() *fetch { return &fetch{wanted: make(chan struct{}, 1), done: make(chan struct{})} }

// New returns a Verifier without keys.
func New(o Options) *Verifier {
	v := &Verifier{o: o, fetches: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "strandline_oauth_key_fetches_total",
		Help: "Fetches of the OAuth issuer's keys, by result: ok, or failed (the previous keys stay in use).",
	}, []string{"result"})}
	if o.Registerer != nil {
		o.Registerer.MustRegister(v.fetches)
	}
	v.keys.Store(new([]jose.JSONWebKey))
	v.next.Store(newFetch())
	return v
}

// awaitFetch waits for a fetch that starts after the call. Only such a fetch proves that a key does not
// exist, and clients treat a rejection as final.
func (v *Verifier) awaitFetch(ctx context.Context) error {
	f := v.next.Load()
	select {
	case f.wanted <- struct{}{}:
	default:
	}
	select {
	case <-f.done:
		if f.err == nil || errors.Is(f.err, errNoKeys) {
			return nil
		}
	case <-ctx.Done():
	}
	return ErrUnavailable
}

// Warnings describes a failure of the last fetch. A nil Verifier has none.
func (v *Verifier) Warnings() []string {
	if v == nil {
		return nil
	}
	if err := v.failure.Load(); err != nil && *err != nil {
		return []string{fmt.Sprintf("fetching the keys of the OAuth issuer failed, so only tokens signed with the "+
			"%d known keys are accepted: %v", len(*v.keys.Load()), *err)}
	}
	return nil
}

// Run keeps the keys up to date until ctx ends.
func (v *Verifier) Run(ctx context.Context) {
	defer func() {
		last := v.next.Load()
		last.err = ctx.Err()
		close(last.done)
	}()
	for failing := false; ctx.Err() == nil; {
		f := v.next.Swap(newFetch())
		f.err = v.FetchKeys(ctx)
		v.failure.Store(&f.err)
		close(f.done)
		result, interval := "ok", refreshInterval
		if f.err != nil {
			result, interval = "failed", retryInterval
		}
		v.fetches.WithLabelValues(result).Inc()
		switch {
		case f.err != nil && !failing && ctx.Err() == nil:
			v.o.Log.Error("the issuer's keys could not be fetched; any previous keys stay in use", "err", f.err)
		case f.err == nil && failing:
			v.o.Log.Info("the issuer's keys were fetched after a failure")
		}
		failing = f.err != nil
		pause.For(ctx, fetchInterval)
		select {
		case <-v.next.Load().wanted:
		case <-time.After(interval - fetchInterval):
		case <-ctx.Done():
		}
	}
}

// FetchKeys replaces the keys with those that the issuer has now.
func (v *Verifier) FetchKeys(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	address := v.o.KeysURL
	if address == "" {
		var discovery struct {
			Issuer string `json:"issuer"`
			Keys   string `json:"jwks_uri"`
		}
		err := v.get(ctx, strings.TrimSuffix(v.o.Issuer, "/")+"/.well-known/openid-configuration", &discovery)
		if err != nil {
			return err
		}
		if discovery.Issuer != v.o.Issuer {
			return fmt.Errorf("the issuer calls itself %q: set oauth.issuer to exactly that", discovery.Issuer)
		}
		if err := checkNext(v.o.Issuer, discovery.Keys); err != nil {
			return fmt.Errorf("the issuer's jwks_uri: %w", err)
		}
		address = discovery.Keys
	}
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := v.get(ctx, address, &set); err != nil {
		return err
	}
	if set.Keys == nil {
		return fmt.Errorf("%s is not a JSON Web Key Set", address)
	}
	keys := signingKeys(set.Keys)
	v.keys.Store(&keys)
	if len(keys) == 0 {
		return fmt.Errorf("%w among the %d at %s; RSA keys need at least %d bits",
			errNoKeys, len(set.Keys), address, minRSABits)
	}
	return nil
}

// signingKeys skips the keys that cannot or must not verify a token, as RFC 7517 asks.
func signingKeys(all []json.RawMessage) (keys []jose.JSONWebKey) {
	for _, raw := range all {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(withoutCertificates(raw)) != nil || !key.IsPublic() || key.Use != "" && key.Use != "sig" {
			continue
		}
		if k, ok := key.Key.(*rsa.PublicKey); !ok || k.N.BitLen() >= minRSABits {
			keys = append(keys, key)
		}
	}
	return keys
}

// withoutCertificates removes the X.509 parameters of a key. Its own numbers verify the tokens, but
// the parser would reject it for a flaw in its certificate, such as a negative serial number.
func withoutCertificates(key json.RawMessage) json.RawMessage {
	var fields map[string]json.RawMessage
	if json.Unmarshal(key, &fields) != nil {
		return key
	}
	maps.DeleteFunc(fields, func(name string, _ json.RawMessage) bool { return strings.HasPrefix(name, "x5") })
	bare, err := json.Marshal(fields)
	if err != nil {
		return key
	}
	return bare
}

func (v *Verifier) get(ctx context.Context, address string, into any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return err
	}
	client := http.Client{Transport: v.o.Transport, CheckRedirect: func(next *http.Request, via []*http.Request) error {
		if len(via) > maxRedirects {
			return errors.New("too many redirects")
		}
		return checkNext(via[len(via)-1].URL.String(), next.URL.String())
	}}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden {
		return fmt.Errorf("get %s: %s; if the issuer needs a token, set oauth.jwks_url and oauth.jwks_token_file",
			address, resp.Status)
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("get %s: %s", address, resp.Status)
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxDocumentBytes)).Decode(into); err != nil {
		return fmt.Errorf("read %s: %w", address, err)
	}
	return nil
}

// CheckURL returns an error unless keys from an address can be trusted.
func CheckURL(address string) error {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" || u.User != nil {
		return errors.New("the URL must have the form https://HOST/PATH")
	}
	loopback := u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()
	if u.Scheme != "https" && (u.Scheme != "http" || !loopback) {
		return errors.New("the URL must use https; http is accepted only on loopback")
	}
	return nil
}

// checkNext is CheckURL for an address that another one has named.
func checkNext(from, next string) error {
	plain := func(address string) bool { return strings.HasPrefix(strings.ToLower(address), "http:") }
	if plain(next) && !plain(from) {
		return errors.New("an https address must not lead to an http address")
	}
	return CheckURL(next)
}
