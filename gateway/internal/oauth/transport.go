package oauth

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/tiers/reload"
)

// Transport sends the requests for an issuer's keys. They are rare, so each checks the files for changes.
type Transport struct {
	authorities *reload.Files[reload.Authorities] // nil: those of the system
	token       *reload.Files[string]             // nil: no bearer token
	tokenURL    string
}

// NewTransport loads the files, which are optional. tokenURL has the only scheme, host and port that receive
// the token, so that neither a redirect nor a discovery document can send it elsewhere.
func NewTransport(caFile, tokenFile, tokenURL string) (t Transport, err error) {
	t.tokenURL = tokenURL
	if caFile != "" {
		if t.authorities, err = reload.LoadAuthorities(caFile, x509.NewCertPool()); err != nil {
			return t, fmt.Errorf("read oauth.ca_file: %w", err)
		}
	}
	if tokenFile != "" {
		if t.token, err = reload.Load(parseTokenFile, tokenFile); err != nil {
			return t, fmt.Errorf("read oauth.jwks_token_file: %w", err)
		}
	}
	return t, nil
}

func parseTokenFile(contents [][]byte, _ *string) (*string, error) {
	words := strings.Fields(strings.TrimPrefix(string(contents[0]), "\ufeff"))
	if len(words) != 1 {
		return nil, errors.New("the file must hold one token and nothing else")
	}
	return &words[0], nil
}

// Files returns the files of the transport.
func (t Transport) Files(log hclog.Logger) (g reload.Group) {
	if t.authorities != nil {
		g = append(g, reload.Logged(log, "oauth.ca_file", t.authorities))
	}
	if t.token != nil {
		g = append(g, reload.Logged(log, "oauth.jwks_token_file", t.token))
	}
	return g
}

// RoundTrip implements http.RoundTripper for requests without a body.
func (t Transport) RoundTrip(req *http.Request) (*http.Response, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if t.authorities != nil {
		config.RootCAs = t.authorities.Fresh().Pool
	}
	to, err := url.Parse(t.tokenURL)
	if err == nil && t.token != nil && to.Scheme == req.URL.Scheme && strings.EqualFold(to.Host, req.URL.Host) {
		req = req.Clone(req.Context())
		req.Header.Set("Authorization", "Bearer "+*t.token.Fresh())
	}
	once := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, TLSClientConfig: config}
	return once.RoundTrip(req)
}
