// Package oauth validates the signed access tokens (JWT) of one OpenID Connect issuer.
//
// Validation is local: the issuer is contacted only for its keys, by one goroutine and at a bounded
// rate. The last keys stay in use while it is unreachable. No error contains any part of a token.
//
// A token needs the issuer, the audience, an expiry in the future, and a signature with one of
// oauth.algorithms, by default RS256 or ES256. Unsigned tokens and HMAC are never accepted, nor RSA
// keys below 2,048 bits. Tokens are never logged. The user ANONYMOUS is rejected.
//
// When its token expires, a Kafka client reauthenticates on its connection (KIP-368), or the
// connection closes at its next request. A shorter kafka.session_lifetime applies too.
//
// The first token with an unknown key makes the node fetch the keys. It fetches at most every 5 s,
// so such a login can take that long. If the issuer is unreachable then, Kafka clients are
// disconnected and retry, and HTTP requests get status 503. New logins with a withdrawn key fail
// within 5 minutes.
package oauth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

var (
	// ErrInvalid is wrapped by the error for a token that must be rejected.
	ErrInvalid = errors.New("the token is invalid")
	// ErrUnavailable means that a token could not be checked, so the client should retry.
	ErrUnavailable = errors.New("the token's key is unknown, and the issuer's keys could not be fetched")
)

func invalid(reason string) error { return fmt.Errorf("%w: %s", ErrInvalid, reason) }

const (
	maxTokenBytes = 64 << 10
	maxNameBytes  = 512
	// clockSkew is how far the issuer's clock may be ahead. Expiry gets no allowance, because it also
	// ends the session.
	clockSkew = time.Minute
)

// ParseAlgorithms parses a comma-separated list. It rejects none and the HMAC algorithms, with which a
// public key could serve as the secret.
func ParseAlgorithms(list string) (out []jose.SignatureAlgorithm, _ error) {
	const known = "RS256 RS384 RS512 PS256 PS384 PS512 ES256 ES384 ES512 EdDSA"
	for name := range strings.SplitSeq(list, ",") {
		if name = strings.TrimSpace(name); !slices.Contains(strings.Fields(known), name) {
			return nil, fmt.Errorf("%q is not a public-key signature algorithm: choose from %s", name, known)
		}
		out = append(out, jose.SignatureAlgorithm(name))
	}
	return out, nil
}

// Identity is the content of a valid token.
type Identity struct {
	Name    string // the value of the principal claim
	Expires time.Time
	claims  map[string]any
}

// claim returns a top-level claim, or else a nested one whose path is separated by dots.
// The name of an object on that path may have dots too, as kubernetes.io has.
func (id Identity) claim(name string) any {
	if v, ok := id.claims[name]; ok {
		return v
	}
	for i, c := range name {
		if object, ok := id.claims[name[:i]].(map[string]any); ok && c == '.' {
			return Identity{claims: object}.claim(name[i+1:])
		}
	}
	return nil
}

// HasAny reports whether Has is true for one of the values.
func (id Identity) HasAny(claim string, values []string) bool {
	return slices.ContainsFunc(values, func(value string) bool { return id.Has(claim, value) })
}

// Has reports whether a claim is a value or a list that contains it. Only OAuth's scopes are split at
// spaces, because the name of a group may contain some.
func (id Identity) Has(claim, value string) bool {
	switch v := id.claim(claim).(type) {
	case string:
		return v == value || (claim == "scope" || claim == "scp") && slices.Contains(strings.Fields(v), value)
	case []any:
		return slices.Contains(v, any(value))
	}
	return false
}

// Verify validates a token for an audience. The error wraps ErrInvalid or is ErrUnavailable. A token with
// an unknown key waits for the next fetch of the keys.
func (v *Verifier) Verify(ctx context.Context, token, audience string) (Identity, error) {
	if len(token) > maxTokenBytes {
		return Identity{}, invalid("it is too large")
	}
	parsed, err := jwt.ParseSigned(token, v.o.Algorithms)
	if err != nil { // its text may quote the token
		return Identity{}, invalid("it is not a JWT signed with one of oauth.algorithms")
	}
	key, known := v.signer(parsed)
	if key == nil && !known {
		if err := v.awaitFetch(ctx); err != nil {
			return Identity{}, err
		}
		key, _ = v.signer(parsed)
	}
	if key == nil {
		return Identity{}, invalid("no key of the issuer matches its signature")
	}
	var claims jwt.Claims
	var id Identity
	if parsed.UnsafeClaimsWithoutVerification(&claims, &id.claims) != nil { // signer has verified them
		return Identity{}, invalid("its claims are malformed")
	}
	id.Name, _ = id.claim(v.o.PrincipalClaim).(string)
	id.Expires = claims.Expiry.Time()
	audienceClaim := cmp.Or(v.o.AudienceClaim, "aud")
	switch now := time.Now(); {
	case claims.Issuer != v.o.Issuer:
		return Identity{}, invalid("its issuer is not " + v.o.Issuer)
	case audience == "" || len(claims.Audience) > 0 && !claims.Audience.Contains(audience):
		return Identity{}, invalid("its audience is not " + audience)
	case !id.Has(audienceClaim, audience):
		return Identity{}, invalid("its claim " + audienceClaim + " (oauth.audience_claim) lacks " + audience)
	case !now.Before(id.Expires):
		return Identity{}, invalid("it has expired, or has no expiry")
	case claims.ValidateWithLeeway(jwt.Expected{Time: now}, clockSkew) != nil:
		return Identity{}, invalid("it is not valid yet")
	case id.Name == "" || len(id.Name) > maxNameBytes || strings.ContainsFunc(id.Name, unicode.IsControl):
		return Identity{}, invalid("its principal claim " + v.o.PrincipalClaim + " is missing or is not a name")
	case id.Name == "ANONYMOUS":
		return Identity{}, invalid("it names the user of unauthenticated connections")
	}
	return id, nil
}

// signer returns the key that signed a token, or nil. known reports whether the issuer has a key with
// the token's key ID.
func (v *Verifier) signer(token *jwt.JSONWebToken) (_ *jose.JSONWebKey, known bool) {
	header := token.Headers[0] // the compact form has exactly one
	for _, key := range *v.keys.Load() {
		if header.KeyID != "" && key.KeyID != header.KeyID {
			continue
		}
		known = header.KeyID != ""
		if (key.Algorithm == "" || key.Algorithm == header.Algorithm) && token.Claims(key.Key) == nil {
			return &key, true
		}
	}
	return nil, known
}
