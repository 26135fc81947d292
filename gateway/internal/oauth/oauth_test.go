package oauth

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/testenv/issuer"
)

type claims = map[string]any

type rig struct {
	*Verifier
	t      *testing.T
	issuer *issuer.Issuer
}

func withVerifier(t *testing.T, principal string, test func(r rig)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		i := issuer.New(t)
		v := New(Options{
			Issuer: i.URL, Algorithms: []jose.SignatureAlgorithm{jose.RS256, jose.ES256}, PrincipalClaim: principal,
			Transport: i, Log: hclog.NewNullLogger(),
		})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go v.Run(ctx)
		synctest.Wait()
		test(rig{v, t, i})
	})
}

func (r rig) want(what, token string, want error) {
	r.t.Helper()
	if _, err := r.Verify(r.t.Context(), token, issuer.Audience); !errors.Is(err, want) {
		r.t.Errorf("%s: got %v, want %v", what, err, want)
	}
}

func TestClaims(t *testing.T) {
	withVerifier(t, "sub", func(r rig) {
		now := time.Now().Unix()
		r.want("two audiences", r.issuer.Token("ana", claims{"aud": []string{"other", issuer.Audience}}), nil)
		r.want("a clock that is ahead", r.issuer.Token("ana", claims{"nbf": now + 30, "iat": now + 30}), nil)
		for name, values := range map[string][]any{
			"iss": {nil, r.issuer.URL + "/"},
			"aud": {nil, "other"},
			"exp": {nil, now, "never"},
			"nbf": {now + 100},
			"sub": {nil, "", 7, "a\nb", "ANONYMOUS"},
		} {
			for _, value := range values {
				r.want(fmt.Sprint(name, "=", value), r.issuer.Token("ana", claims{name: value}), ErrInvalid)
			}
		}
	})
	withVerifier(t, "client.name", func(r rig) {
		token := r.issuer.Token("x", claims{
			"client": claims{"name": "ana"}, "scope": "a b", "team": "a b", "example.org/roles": []any{claims{}, "a"},
		})
		id, err := r.Verify(r.t.Context(), token, issuer.Audience)
		got := fmt.Sprint(id.Has("scope", "b"), id.Has("team", "b"), id.Has("example.org/roles", "a"), id.Has("no.such", ""))
		if err != nil || id.Name != "ana" || got != "true false true false" {
			r.t.Errorf("%q, %s: %v", id.Name, got, err)
		}
	})
}

func TestSignatures(t *testing.T) {
	withVerifier(t, "sub", func(r rig) {
		parts, key := strings.Split(r.issuer.Token("ana", nil), "."), r.issuer.Key()
		unsigned := base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`))
		r.want("unsigned", unsigned+"."+parts[1]+".", ErrInvalid)
		r.want("no signature", parts[0]+"."+parts[1]+".", ErrInvalid)
		r.want("other claims", parts[0]+"."+strings.Split(r.issuer.Token("root", nil), ".")[1]+"."+parts[2], ErrInvalid)

		other := issuer.New(r.t)
		r.want("another key", other.Token("ana", nil), ErrInvalid)
		public, _ := json.Marshal(key.Public())
		other.Use(jose.JSONWebKey{Key: public, KeyID: key.KeyID, Algorithm: "HS256"})
		r.want("the public key as a secret", other.Token("ana", nil), ErrInvalid)

		for _, c := range []struct {
			bits           int
			algorithm, use string
			want           error
		}{
			{2048, "RS256", "", nil},
			{2048, "PS256", "", ErrInvalid},
			{2048, "RS256", "enc", ErrInvalid},
			{1024, "RS256", "", ErrInvalid},
		} {
			private, _ := rsa.GenerateKey(rand.Reader, c.bits)
			r.issuer.Use(jose.JSONWebKey{Key: private, KeyID: rand.Text(), Algorithm: c.algorithm, Use: c.use})
			r.want(fmt.Sprint(c), r.issuer.Token("ana", nil), c.want)
		}
	})
	for _, list := range []string{"", "none", "RS256,HS256"} {
		if _, err := ParseAlgorithms(list); err == nil {
			t.Errorf("the algorithms %q are accepted", list)
		}
	}
}

func TestRotationAndOutage(t *testing.T) {
	withVerifier(t, "sub", func(r rig) {
		first := r.issuer.Token("ana", nil)
		r.issuer.Down.Store(true)
		time.Sleep(20 * time.Minute)
		r.want("a known key in an outage", first, nil)
		r.issuer.Rotate()
		second := r.issuer.Token("ana", nil)
		r.want("a new key in an outage", second, ErrUnavailable)
		r.issuer.Down.Store(false)
		r.want("the new key", second, nil)
		r.want("the replaced key", first, ErrInvalid)
		r.issuer.Rotate()
		time.Sleep(refreshInterval + time.Second)
		r.want("a withdrawn key", second, ErrInvalid)
	})
}

func TestUnknownKeysDoNotFloodTheIssuer(t *testing.T) {
	withVerifier(t, "sub", func(r rig) {
		var clients sync.WaitGroup
		end := time.Now().Add(time.Minute)
		for range 20 {
			clients.Go(func() {
				for token := issuer.New(r.t).Token("ana", nil); time.Now().Before(end); time.Sleep(time.Second) {
					r.want("an unknown key", token, ErrInvalid)
				}
			})
		}
		time.Sleep(12 * time.Second)
		r.issuer.Rotate()
		r.want("a new key meanwhile", r.issuer.Token("ana", nil), nil)
		clients.Wait()
		if n := r.issuer.Fetches.Load(); n > 14 {
			r.t.Errorf("%d fetches in a minute", n)
		}
	})
}

func TestURLs(t *testing.T) {
	for next, ok := range map[string]bool{
		"https://keys.test/a": true, "http://127.0.0.1:1/": false, "http://keys.test": false, "": false,
		"file://x/keys": false,
	} {
		if err := checkNext("https://issuer.test", next); (err == nil) != ok {
			t.Errorf("%q: %v", next, err)
		}
	}
}

func TestLoginMessages(t *testing.T) {
	withVerifier(t, "sub", func(r rig) {
		token := r.issuer.Token("CN=a,O=b", nil)
		for message, want := range map[string]error{
			"n,,|auth=Bearer T||":                     nil,
			"n,a=CN=3Da=2CO=3Db,|x=y|auth=bearer T||": nil,
			"n,a=root,|auth=Bearer T||":               ErrInvalid,
			"p=tls,,|auth=Bearer T||":                 ErrInvalid,
			"n,,|auth=Basic T||":                      ErrInvalid,
			"n,,|auth=Bearer T|auth=Bearer T||":       ErrInvalid,
			"n,,|auth=Bearer T":                       ErrInvalid,
			"|":                                       ErrInvalid,
		} {
			raw := strings.NewReplacer("|", "\x01", "T", token).Replace(message)
			_, err := r.Login(r.t.Context(), []byte(raw), issuer.Audience)
			if !errors.Is(err, want) {
				r.t.Errorf("%s: got %v, want %v", message, err, want)
			}
		}
	})
}

func FuzzParseLogin(f *testing.F) {
	f.Add("n,a=ana,\x01auth=Bearer abc\x01key=value\x01\x01")
	f.Fuzz(func(t *testing.T, message string) {
		if _, token, ok := parseLogin(message); ok && (!strings.Contains(message, token) || strings.Contains(token, "\x01")) {
			t.Errorf("%q has the token %q", message, token)
		}
	})
}

func TestAudienceInAnotherClaim(t *testing.T) {
	withVerifier(t, "sub", func(r rig) {
		machine := r.issuer.Token("ana", claims{"aud": nil, "scope": "email kafka"})
		r.want("by default", machine, ErrInvalid)
		r.o.AudienceClaim = "scope"
		r.want("in the scope", machine, nil)
		r.want("another scope", r.issuer.Token("ana", claims{"aud": nil, "scope": "kafka2"}), ErrInvalid)
		r.want("no scope", r.issuer.Token("ana", nil), ErrInvalid)
		r.want("for another service", r.issuer.Token("ana", claims{"aud": "other", "scope": "kafka"}), ErrInvalid)
	})
}

func TestCertificateOfAKeyIsIgnored(t *testing.T) {
	key := issuer.New(t).Key()
	public, _ := json.Marshal(key.Public())
	flawed := `{"x5c":["MAMCAf8="],"x5t":"short",` + string(public[1:])
	if keys := signingKeys([]json.RawMessage{[]byte(flawed), []byte("null"), []byte("7")}); len(keys) != 1 {
		t.Errorf("got %d keys, want 1", len(keys))
	}
}
