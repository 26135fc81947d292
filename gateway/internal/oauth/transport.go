package oauth

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
)

// Transport sends the requests for an issuer's keys. They are rare, so each reads the files again.
type Transport struct {
	CAFile    string // empty: the system's authorities
	TokenFile string // empty: no bearer token
	// TokenURL has the only scheme, host and port that receive the token, so that neither a redirect
	// nor a discovery document can send it elsewhere.
	TokenURL string
}

// Valid returns an error if a file cannot be used.
func (t Transport) Valid() error {
	if _, err := t.tlsConfig(); err != nil {
		return err
	}
	_, err := t.token()
	return err
}

// RoundTrip implements http.RoundTripper for requests without a body.
func (t Transport) RoundTrip(req *http.Request) (*http.Response, error) {
	config, err := t.tlsConfig()
	if err != nil {
		return nil, err
	}
	token, err := t.token()
	if err != nil {
		return nil, err
	}
	to, err := url.Parse(t.TokenURL)
	if err == nil && token != "" && to.Scheme == req.URL.Scheme && strings.EqualFold(to.Host, req.URL.Host) {
		req = req.Clone(req.Context())
		req.Header.Set("Authorization", "Bearer "+token)
	}
	once := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, TLSClientConfig: config}
	return once.RoundTrip(req)
}

func (t Transport) tlsConfig() (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if t.CAFile == "" {
		return config, nil
	}
	pem, err := os.ReadFile(t.CAFile)
	if err != nil {
		return nil, fmt.Errorf("read oauth.ca_file: %w", err)
	}
	config.RootCAs = x509.NewCertPool()
	if !config.RootCAs.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("oauth.ca_file %s has no PEM certificate", t.CAFile)
	}
	return config, nil
}

func (t Transport) token() (string, error) {
	if t.TokenFile == "" {
		return "", nil
	}
	text, err := os.ReadFile(t.TokenFile)
	if err != nil {
		return "", fmt.Errorf("read oauth.jwks_token_file: %w", err)
	}
	words := strings.Fields(strings.TrimPrefix(string(text), "\ufeff"))
	if len(words) != 1 {
		return "", fmt.Errorf("oauth.jwks_token_file %s must hold one token and nothing else", t.TokenFile)
	}
	return words[0], nil
}
