package oauth

import (
	"context"
	"strings"
)

// Mechanism is the name of the SASL mechanism of RFC 7628.
const Mechanism = "OAUTHBEARER"

// Login validates the client's message of the mechanism. The authorization identity must be empty or
// the token's own. Extensions are ignored.
func (v *Verifier) Login(ctx context.Context, message []byte, audience string) (Identity, error) {
	as, token, ok := parseLogin(string(message))
	if !ok {
		return Identity{}, invalid("the SASL message is malformed")
	}
	id, err := v.Verify(ctx, token, audience)
	if err == nil && as != "" && as != id.Name {
		return Identity{}, invalid("the authorization identity is not its principal")
	}
	if claim := v.o.RequiredClaim; err == nil && claim != "" && !id.HasAny(claim, v.o.RequiredValues) {
		return Identity{}, invalid("its claim " + claim + " has none of oauth.required_values")
	}
	return id, err
}

// parseLogin parses "n,[a=NAME],^Aauth=Bearer TOKEN^A[KEY=VALUE^A]...^A".
func parseLogin(message string) (as, token string, ok bool) {
	body, terminated := strings.CutSuffix(message, "\x01\x01")
	pairs := strings.Split(body, "\x01")
	header := strings.Split(pairs[0], ",")
	if !terminated || len(header) != 3 || header[0] != "n" && header[0] != "y" || header[2] != "" {
		return "", "", false
	}
	as, named := strings.CutPrefix(header[1], "a=")
	if as != "" && !named {
		return "", "", false
	}
	for _, pair := range pairs[1:] {
		value, isAuth := strings.CutPrefix(pair, "auth=")
		if !isAuth {
			continue
		}
		scheme, rest, _ := strings.Cut(value, " ")
		if token != "" || !strings.EqualFold(scheme, "Bearer") {
			return "", "", false
		}
		token = strings.TrimSpace(rest)
	}
	return strings.NewReplacer("=2C", ",", "=3D", "=").Replace(as), token, token != ""
}
