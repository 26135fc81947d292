package main

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/strandline-io/strandline/tiers/reload"
)

// kafkaFlags configure TLS and SASL for a command that is a Kafka client.
type kafkaFlags struct {
	tls                           bool
	ca, cert, key                 string
	mechanism, user, passwordFile string
}

func (f *kafkaFlags) add(c *cobra.Command) {
	fs := c.Flags()
	fs.BoolVar(&f.tls, "tls", false, "connect to the Kafka listener with TLS; the other --tls flags imply it")
	fs.StringVar(&f.ca, "tls-ca", "", "PEM file with the CA certificates (default: the system's)")
	fs.StringVar(&f.cert, "tls-cert", "", "PEM file with the client certificate")
	fs.StringVar(&f.key, "tls-key", "", "PEM file with the client's private key (default: the --tls-cert file)")
	fs.StringVar(&f.mechanism, "sasl-mechanism", "", "PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512 (default with --sasl-user: SCRAM-SHA-512)")
	fs.StringVar(&f.user, "sasl-user", "", "SASL user name")
	fs.StringVar(&f.passwordFile, "sasl-password-file", "", "file whose first line is the SASL password")
}

func (f *kafkaFlags) options() (out []kgo.Opt, _ error) {
	if f.tls || cmp.Or(f.ca, f.cert, f.key) != "" {
		config, err := f.tlsConfig()
		if err != nil {
			return nil, usageError{err}
		}
		out = append(out, kgo.DialTLSConfig(config))
	}
	if cmp.Or(f.mechanism, f.user, f.passwordFile) != "" {
		mechanism, err := f.sasl()
		if err != nil {
			return nil, usageError{err}
		}
		out = append(out, kgo.SASL(mechanism))
	}
	return out, nil
}

func (f *kafkaFlags) tlsConfig() (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if f.ca != "" {
		authorities, err := reload.LoadAuthorities(f.ca, x509.NewCertPool())
		if err != nil {
			return nil, fmt.Errorf("read --tls-ca: %w", err)
		}
		config.RootCAs = authorities.Value().Pool
	}
	if f.cert == "" && f.key != "" {
		return nil, errors.New("--tls-key needs --tls-cert")
	}
	if f.cert != "" {
		keyFile := cmp.Or(f.key, f.cert)
		pair, err := reload.Load(func(texts [][]byte, _ *tls.Certificate) (*tls.Certificate, error) {
			pair, err := reload.ParseKeyPair(f.cert, keyFile, texts[0], texts[1])
			return &pair, err
		}, f.cert, keyFile)
		if err != nil {
			return nil, fmt.Errorf("read --tls-cert and --tls-key: %w", err)
		}
		config.Certificates = []tls.Certificate{*pair.Value()}
	}
	return config, nil
}

func (f *kafkaFlags) sasl() (sasl.Mechanism, error) {
	if f.user == "" || f.passwordFile == "" {
		return nil, errors.New("SASL needs both --sasl-user and --sasl-password-file")
	}
	password, err := f.password()
	if err != nil {
		return nil, err
	}
	switch keyword(f.mechanism) {
	case "plain":
		return plain.Auth{User: f.user, Pass: password}.AsMechanism(), nil
	case "scram-sha-256":
		return scram.Auth{User: f.user, Pass: password}.AsSha256Mechanism(), nil
	case "scram-sha-512", "":
		return scram.Auth{User: f.user, Pass: password}.AsSha512Mechanism(), nil
	}
	return nil, fmt.Errorf("--sasl-mechanism %q: choose PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512", f.mechanism)
}

func (f *kafkaFlags) password() (string, error) {
	content, err := os.ReadFile(f.passwordFile)
	if err != nil {
		return "", fmt.Errorf("read --sasl-password-file: %w", err)
	}
	line, _, _ := strings.Cut(strings.TrimPrefix(string(content), "\ufeff"), "\n")
	return strings.TrimSuffix(line, "\r"), nil
}
