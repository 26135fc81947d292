package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"strings"
	"unicode"
)

// Environment variables that FromEnvironment reads.
const (
	TokenVariable  = "STRANDLINE_TOKEN"   // bearer token
	CAFileVariable = "STRANDLINE_CA_FILE" // PEM file of CAs to trust instead of the system's
)

// Identity describes the caller as the node sees it.
type Identity struct {
	Principal     string `json:"principal"`
	Scope         string `json:"scope"` // public (no valid token), read, data or admin
	TokenRequired bool   `json:"token_required"`
}

// Identity returns the caller's principal and scope.
func (c *Client) Identity(ctx context.Context) (out Identity, err error) {
	return out, c.do(ctx, http.MethodGet, "/v1/identity", nil, &out)
}

// WithToken returns a copy of c that sends a bearer token.
func (c *Client) WithToken(token string) *Client {
	out := *c
	out.token = token
	return &out
}

// FromEnvironment is like New, but applies [TokenVariable] and [CAFileVariable]. With a CA file, an
// address without a scheme uses HTTPS. If a variable is invalid, every call returns the error.
func FromEnvironment(address string) *Client {
	token := strings.TrimSpace(strings.TrimPrefix(os.Getenv(TokenVariable), "\ufeff"))
	if strings.ContainsFunc(token, unicode.IsSpace) {
		return &Client{err: fmt.Errorf("%s contains white space; set it to the token alone, not to a whole line of the token file", TokenVariable)}
	}
	path := os.Getenv(CAFileVariable)
	if path == "" {
		return New(address, nil).WithToken(token)
	}
	pem, err := os.ReadFile(path)
	if err != nil {
		return &Client{err: fmt.Errorf("%s: %w", CAFileVariable, err)}
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return &Client{err: fmt.Errorf("%s: %s contains no PEM certificate", CAFileVariable, path)}
	}
	if !strings.Contains(address, "://") {
		address = "https://" + address
	}
	transport := &http.Transport{}
	if defaults, ok := http.DefaultTransport.(*http.Transport); ok {
		transport = defaults.Clone()
	}
	transport.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots}
	return New(address, &http.Client{Transport: transport}).WithToken(token)
}
