package access

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/tiers/reload"
)

// Scope is a level of access to the admin API. Each scope includes the lower ones.
type Scope int

// The zero Scope is undeclared, and no caller has it.
const (
	ScopePublic Scope = iota + 1 // no token
	ScopeRead                    // metadata, settings and metrics
	ScopeData                    // records and consumer progress
	ScopeAdmin                   // all changes
)

func scopeNames() []string { return []string{"undeclared", "public", "read", "data", "admin"} }

func (s Scope) String() string { return scopeNames()[s] }

// Includes reports whether a caller with scope s may use a route that requires another scope.
func (s Scope) Includes(required Scope) bool { return required >= ScopePublic && s >= required }

// Grant is the identity and the scope that a token confers.
type Grant struct {
	Principal string
	Scope     Scope
	Err       error `json:"-"` // why an issuer's token grants nothing
}

// ErrNoScope is the error of a valid token whose claims are mapped to no scope.
var ErrNoScope = errors.New("the token is valid, but admin.oauth maps none of its claims to a scope")

// tokens is keyed by digest, so the duration of a lookup reveals nothing about a token.
type tokens map[[sha256.Size]byte]Grant

// tokenSyntax is the b64token of RFC 6750, with a minimum length.
var tokenSyntax = regexp.MustCompile(`^[A-Za-z0-9._~+/-]{16,}=*$`)

// TokensEnabled reports whether HTTP callers need a token.
func (a *Authorizer) TokensEnabled() bool { return a.o.TokenFile != "" || a.o.Issued != nil }

// Authenticate evaluates an HTTP Authorization header. A missing or unknown token has ScopePublic.
func (a *Authorizer) Authenticate(header string) Grant {
	if !a.TokensEnabled() {
		return Grant{Principal: Anonymous, Scope: ScopeAdmin}
	}
	scheme, token, _ := strings.Cut(header, " ")
	token = strings.TrimSpace(token)
	none := Grant{Principal: Anonymous, Scope: ScopePublic}
	if !strings.EqualFold(scheme, "Bearer") {
		return none
	}
	if a.tokens != nil {
		if g, ok := (*a.tokens.Value())[sha256.Sum256([]byte(token))]; ok {
			return g
		}
	}
	if a.o.Issued != nil && strings.Contains(token, ".") {
		return a.o.Issued(token)
	}
	return none
}

// loadTokens reads the token file. An empty file is an error at startup. Later it revokes all tokens.
func (a *Authorizer) loadTokens() (*reload.Files[tokens], error) {
	if info, err := os.Stat(a.o.TokenFile); err == nil && !info.Mode().IsRegular() {
		return nil, errors.New("not a regular file") // its tokens could never be revoked
	}
	return reload.Load(func(contents [][]byte, old *tokens) (*tokens, error) {
		next, err := parseTokens(string(contents[0]))
		switch {
		case err != nil:
			return nil, err
		case old == nil && len(next) == 0:
			return nil, errors.New("the file contains no token; generate one with `openssl rand -hex 32`")
		case old != nil && !maps.Equal(*old, next):
			a.audit.Info("admin tokens reloaded", "file", a.o.TokenFile, "tokens", len(next))
		}
		return &next, nil
	}, a.o.TokenFile)
}

// Files returns the token file, if there is one. Run reloads it.
func (a *Authorizer) Files() reload.Group {
	if a.tokens == nil {
		return nil
	}
	w := reload.Logged(a.o.Log, "admin.token_file", a.tokens)
	w.Every = RefreshInterval // a revocation is urgent
	return reload.Group{w}
}

// parseTokens parses lines of the form TOKEN [SCOPE [NAME]]. Errors never quote the file.
func parseTokens(text string) (tokens, error) {
	out := tokens{}
	text = strings.NewReplacer("\ufeff", "", "\r\n", "\n", "\r", "\n").Replace(text)
	for i, line := range strings.Split(text, "\n") {
		fields := strings.Fields(line)
		if comment := slices.IndexFunc(fields, func(f string) bool { return f[0] == '#' }); comment >= 0 {
			fields = fields[:comment]
		}
		if len(fields) == 0 {
			continue
		}
		if err := out.add(fields); err != nil {
			return nil, fmt.Errorf("parse line %d: %w; the format is TOKEN [read|data|admin [NAME]], in UTF-8", i+1, err)
		}
	}
	return out, nil
}

func (t tokens) add(fields []string) error {
	scope, digest := ScopeAdmin, sha256.Sum256([]byte(fields[0]))
	if len(fields) > 1 {
		scope = Scope(slices.Index(scopeNames(), strings.ToLower(fields[1])))
	}
	switch _, duplicate := t[digest]; {
	case !tokenSyntax.MatchString(fields[0]):
		return errors.New("a token consists of at least 16 letters, digits or characters from -._~+/")
	case scope < ScopeRead:
		return errors.New("unknown scope")
	case len(fields) > 3:
		return errors.New("too many fields: a line has at most three")
	case duplicate:
		return errors.New("duplicate token")
	}
	name := scope.String()
	if len(fields) == 3 {
		name = fields[2]
	}
	t[digest] = Grant{Principal: "Token:" + name, Scope: scope}
	return nil
}
