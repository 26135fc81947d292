// Package sourceauth has the SASL mechanisms for the source of an import whose credentials come from
// another service.
package sourceauth

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/aws"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
)

const (
	tokenTimeout  = 30 * time.Second
	maxTokenBytes = 1 << 20
)

// IAM returns Amazon MSK's mechanism, with the credentials that the AWS SDK finds and renews.
func IAM(ctx context.Context) (sasl.Mechanism, error) {
	c, err := config.LoadDefaultConfig(ctx)
	if err != nil {
		return nil, fmt.Errorf("load the AWS configuration: %w", err)
	}
	return aws.ManagedStreamingIAM(func(ctx context.Context) (aws.Auth, error) {
		found, err := c.Credentials.Retrieve(ctx)
		if err != nil {
			return aws.Auth{}, fmt.Errorf("get AWS credentials: %w", err)
		}
		return aws.Auth{
			AccessKey: found.AccessKeyID, SecretKey: found.SecretAccessKey, SessionToken: found.SessionToken,
			UserAgent: "strandline-import",
		}, nil
	}), nil
}

// OAuth describes the client credentials grant of RFC 6749, section 4.4.
type OAuth struct {
	TokenURL         string
	ClientID, Secret string
	Scope            string
	Extensions       map[string]string // sent to the broker with the token
	Transport        http.RoundTripper // nil: the default
}

// Mechanism returns OAUTHBEARER. All connections share a token for the first half of its life.
func (o OAuth) Mechanism() (sasl.Mechanism, error) {
	u, err := url.Parse(o.TokenURL)
	if err != nil || u.Host == "" || u.User != nil || u.Scheme != "https" && (u.Scheme != "http" || !isLoopback(u)) {
		return nil, errors.New("the token URL must be https://HOST/PATH; http is accepted only on loopback")
	}
	var (
		mu      sync.Mutex
		token   string
		renewAt time.Time
	)
	return oauth.Oauth(func(ctx context.Context) (oauth.Auth, error) {
		mu.Lock()
		defer mu.Unlock()
		if now := time.Now(); !now.Before(renewAt) {
			fresh, life, err := o.requestToken(ctx)
			if err != nil {
				return oauth.Auth{}, fmt.Errorf("get an OAuth token from %s: %w", u.Host, err)
			}
			token, renewAt = fresh, now.Add(life/2)
		}
		return oauth.Auth{Token: token, Extensions: o.Extensions}, nil
	}), nil
}

func isLoopback(u *url.URL) bool {
	return u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()
}

// requestToken returns a token and its life, which is 0 if the server does not state it.
func (o OAuth) requestToken(ctx context.Context) (string, time.Duration, error) {
	form := url.Values{"grant_type": {"client_credentials"}}
	if o.Scope != "" {
		form.Set("scope", o.Scope)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, o.TokenURL, strings.NewReader(form.Encode()))
	if err != nil {
		return "", 0, err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.Header.Set("Accept", "application/json")
	req.SetBasicAuth(url.QueryEscape(o.ClientID), url.QueryEscape(o.Secret))
	resp, err := (&http.Client{
		Transport: o.Transport, Timeout: tokenTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}).Do(req)
	if err != nil {
		return "", 0, err
	}
	defer func() { _ = resp.Body.Close() }() // it was only read
	var body struct {
		Token       string      `json:"access_token"`
		ExpiresIn   json.Number `json:"expires_in"` // some servers quote it
		Error       string      `json:"error"`
		Description string      `json:"error_description"`
	}
	err = json.NewDecoder(io.LimitReader(resp.Body, maxTokenBytes)).Decode(&body)
	switch {
	case resp.StatusCode != http.StatusOK:
		return "", 0, errors.New(strings.TrimSpace(resp.Status + " " + body.Error + " " + body.Description))
	case err != nil || body.Token == "":
		return "", 0, errors.New("the response is not a JSON object with an access_token")
	}
	seconds, _ := body.ExpiresIn.Float64()
	return body.Token, time.Duration(min(seconds, 24*60*60)) * time.Second, nil
}
