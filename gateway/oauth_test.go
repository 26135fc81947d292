package gateway

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	bearer "github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/issuer"
)

func withOAuth(c *Config, url string) {
	c.Kafka.SASL, c.OAuth.Issuer, c.OAuth.Audience = "OAUTHBEARER", url, issuer.Audience
	c.Admin.OAuth = AdminOAuthConfig{Audience: "console", Claim: "groups", Read: "staff, guests", Admin: "ops"}
}

func TestOAuthSettingsAreValidated(t *testing.T) {
	for want, edit := range map[string]func(*Config){
		"<nil>":                 func(c *Config) { c.Admin.Listen = "0.0.0.0:8092" },
		"need oauth.issuer":     func(c *Config) { c.OAuth.Issuer = "" },
		"must use https":        func(c *Config) { c.OAuth.KeysURL = "http://issuer.test/keys" },
		"needs oauth.audience":  func(c *Config) { c.OAuth.Audience = "" },
		"must differ":           func(c *Config) { c.Admin.OAuth.Audience = c.OAuth.Audience },
		"needs audience, claim": func(c *Config) { c.Admin.OAuth = AdminOAuthConfig{Admin: "ops"} },
		"public-key signature":  func(c *Config) { c.OAuth.Algorithms = "none" },
		"unused":                func(c *Config) { c.Kafka.SASL, c.Admin.OAuth = "", AdminOAuthConfig{} },
		"must be aud, scope":    func(c *Config) { c.OAuth.AudienceClaim = "iss" },
		"must be set together":  func(c *Config) { c.OAuth.RequiredClaim, c.OAuth.RequiredValues = "groups", " ," },
		"every Kafka client": func(c *Config) {
			c.Admin.OAuth.Audience, c.Admin.OAuth.SharedAudience = c.OAuth.Audience, true
			c.OAuth.RequiredClaim, c.OAuth.RequiredValues = "groups", "staff"
		},
		"tokens would cross": func(c *Config) {
			c.Kafka.Listen, c.Kafka.Advertised, c.Kafka.AllowPlaintext = "0.0.0.0:9092", "node:9092", true
		},
	} {
		c := DefaultConfig()
		c.DataDir = "/data"
		withOAuth(&c, "https://issuer.test")
		edit(&c)
		if err := c.Validate(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestTokensOfAnIssuer(t *testing.T) {
	i, s := issuer.Start(t), newSite(t)
	stopNode(t, s.Node)
	withOAuth(&s.config, i.URL)
	s.config.ACLs = ACLConfig{Enable: true, SuperUsers: "User:ana"}
	s.start()
	var tokens []string
	token := func(subject string, claims map[string]any) string {
		tokens = append(tokens, i.Token(subject, claims))
		return tokens[len(tokens)-1]
	}
	console := func(groups ...string) string { return token("bo", map[string]any{"aud": "console", "groups": groups}) }
	status := func(err error) int {
		if p, ok := errors.AsType[*client.Problem](err); ok {
			return p.Status
		}
		s.must(err)
		return 200
	}
	for token, want := range map[string][2]int{
		"": {401, 401},
		token("bo", map[string]any{"groups": "ops"}): {401, 401},
		console("admin", ""):                         {403, 403},
		console("guests"):                            {200, 403},
		console("staff", "ops"):                      {200, 200},
	} {
		_, err := s.api.WithToken(token).Topics(t.Context())
		if got := [2]int{status(err), status(s.api.WithToken(token).Roll(t.Context(), "orders", 0))}; got != want {
			t.Errorf("statuses %v, want %v", got, want)
		}
	}
	s.wantLogged("principal=User:bo", 3)

	i.Down.Store(true)
	for token, want := range map[string]error{
		token("ana", nil): nil,
		token("bo", nil):  kerr.TopicAuthorizationFailed,
		console("ops"):    kerr.SaslAuthenticationFailed,
	} {
		login := bearer.Oauth(func(context.Context) (bearer.Auth, error) { return bearer.Auth{Token: token}, nil })
		cl, err := kgo.NewClient(kgo.SeedBrokers(s.KafkaAddr()), kgo.SASL(login), kgo.RequestRetries(0))
		s.must(err)
		_, err = kadm.NewClient(cl).CreateTopic(t.Context(), 1, 1, nil, "from-franz")
		cl.Close()
		if !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	s.wantLogged("its audience is not kafka", 1)
	for _, token := range tokens {
		for part := range strings.SplitSeq(token, ".") {
			s.wantLogged(part, 0)
		}
	}
}

func TestClaimsSeparateTheUsersOfOneAudience(t *testing.T) {
	const warning = "any account of the issuer"
	i, s := issuer.Start(t), newSite(t)
	stopNode(t, s.Node)
	withOAuth(&s.config, i.URL)
	s.config.Admin.OAuth.Audience, s.config.Admin.OAuth.SharedAudience = issuer.Audience, true
	s.config.OAuth.AudienceClaim = "scope"
	s.config.OAuth.RequiredClaim, s.config.OAuth.RequiredValues = "kubernetes.io.namespace", "billing, shop"
	s.start()
	s.wantLogged(warning, 0)
	for _, c := range []struct {
		namespace, group string
		kafka            error
		admin            bool
	}{{"shop", "apps", nil, false}, {"other", "ops", kerr.SaslAuthenticationFailed, true}} {
		token := i.Token("ana", map[string]any{
			"aud": nil, "scope": "email kafka", "groups": c.group,
			"kubernetes.io": map[string]any{"namespace": c.namespace},
		})
		login := bearer.Auth{Token: token}.AsMechanism()
		cl, err := kgo.NewClient(kgo.SeedBrokers(s.KafkaAddr()), kgo.SASL(login), kgo.RequestRetries(0))
		s.must(err)
		err = cl.Ping(t.Context())
		cl.Close()
		_, adminErr := s.api.WithToken(token).Topics(t.Context())
		if !errors.Is(err, c.kafka) || (adminErr == nil) != c.admin {
			t.Errorf("%+v: got %v from Kafka and %v from the admin API", c, err, adminErr)
		}
	}
	stopNode(t, s.Node)
	s.config.OAuth.RequiredClaim, s.config.OAuth.RequiredValues = "", ""
	s.start()
	s.wantLogged(warning, 1)
}
