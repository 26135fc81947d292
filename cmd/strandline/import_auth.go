package main

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/strandline-io/strandline/cmd/strandline/internal/sourceauth"
	"github.com/strandline-io/strandline/tiers/reload"
)

// sourceFlags add the SASL mechanisms that Strandline itself does not offer to kafkaFlags.
type sourceFlags struct {
	kafkaFlags
	tokenURL, scope string
	extensions      []string
}

const sourceMechanisms = "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or AWS_MSK_IAM"

func (f *sourceFlags) add(c *cobra.Command) {
	f.kafkaFlags.add(c)
	fs := c.Flags()
	fs.Lookup("sasl-mechanism").Usage = sourceMechanisms + " (default with --sasl-user: SCRAM-SHA-512)"
	fs.StringVar(&f.tokenURL, "oauth-token-url", "",
		"OAUTHBEARER's token endpoint; --sasl-user is the client ID, and the password is its secret")
	fs.StringVar(&f.scope, "oauth-scope", "", "scope of the OAuth token")
	fs.StringArrayVar(&f.extensions, "oauth-extension", nil,
		"a SASL extension as NAME=VALUE; can be given several times")
}

func (f *sourceFlags) options(ctx context.Context) ([]kgo.Opt, error) {
	var mechanism sasl.Mechanism
	var err error
	switch name := strings.ToUpper(strings.TrimSpace(f.mechanism)); {
	case name == "OAUTHBEARER" || name == "" && f.tokenURL != "":
		mechanism, err = f.oauth()
	case cmp.Or(f.tokenURL, f.scope) != "" || len(f.extensions) > 0:
		err = errors.New("the --oauth flags need --sasl-mechanism OAUTHBEARER")
	case name == "AWS_MSK_IAM" && cmp.Or(f.user, f.passwordFile) != "":
		err = errors.New("AWS_MSK_IAM uses the credentials of the AWS SDK, not --sasl-user or --sasl-password-file")
	case name == "AWS_MSK_IAM":
		mechanism, err = sourceauth.IAM(ctx)
	case name == "" || name == "PLAIN" || name == "SCRAM-SHA-256" || name == "SCRAM-SHA-512":
		return f.kafkaFlags.options()
	default:
		err = fmt.Errorf("--sasl-mechanism %q: choose %s", f.mechanism, sourceMechanisms)
	}
	if err != nil {
		return nil, usageError{err}
	}
	out, err := (&kafkaFlags{tls: f.tls, ca: f.ca, cert: f.cert, key: f.key}).options()
	return append(out, kgo.SASL(mechanism)), err
}

func (f *sourceFlags) oauth() (sasl.Mechanism, error) {
	if f.tokenURL == "" || f.user == "" || f.passwordFile == "" {
		return nil, errors.New("OAUTHBEARER needs --oauth-token-url, the client ID as --sasl-user, " +
			"and its secret in --sasl-password-file")
	}
	secret, err := f.password()
	if err != nil {
		return nil, err
	}
	o := sourceauth.OAuth{TokenURL: f.tokenURL, ClientID: f.user, Secret: secret, Scope: f.scope}
	o.Extensions = map[string]string{}
	for _, pair := range f.extensions {
		name, value, ok := strings.Cut(pair, "=")
		if !ok || name == "" {
			return nil, fmt.Errorf("--oauth-extension %q: use the form NAME=VALUE", pair)
		}
		o.Extensions[name] = value
	}
	if f.ca != "" { // the token endpoint may have a certificate of the brokers' CA, or a public one
		config, err := (&kafkaFlags{ca: f.ca}).tlsConfig()
		if err != nil {
			return nil, err
		}
		if system, _ := x509.SystemCertPool(); system != nil {
			if both, err := reload.LoadAuthorities(f.ca, system); err == nil {
				config.RootCAs = both.Value().Pool
			}
		}
		o.Transport = &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config}
	}
	return o.Mechanism()
}
