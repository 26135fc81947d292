// Package awsenv applies the AWS environment variables and shared configuration files to both S3
// drivers, so that they resolve the same region, endpoint, trust roots and credentials.
// Explicit settings take precedence over the environment, and the environment over the profile.
package awsenv

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"

	"github.com/strandline-io/strandline/tiers/reload"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

// Resolve fills the unset fields of c from the environment, the profile and the defaults, and
// validates the result. It sends no requests.
func Resolve(ctx context.Context, c s3wire.Config) (s3wire.Config, error) {
	env, err := config.NewEnvConfig()
	if err != nil {
		return c, fmt.Errorf("read the AWS environment: %w", err)
	}
	name := cmp.Or(c.Profile, env.SharedConfigProfile)
	profile, err := config.LoadSharedConfigProfile(ctx, cmp.Or(name, "default"), func(o *config.LoadSharedConfigOptions) {
		o.ConfigFiles = []string{cmp.Or(env.SharedConfigFile, config.DefaultSharedConfigFilename())}
		o.CredentialsFiles = []string{cmp.Or(env.SharedCredentialsFile, config.DefaultSharedCredentialsFilename())}
	})
	// A configuration with static keys does not depend on a profile that only the environment names.
	if err != nil && (c.Profile != "" || name != "" && c.Credentials.IsZero()) {
		return c, fmt.Errorf("load AWS profile %q: %w", name, err)
	}
	c.Region = cmp.Or(c.Region, env.Region, profile.Region)
	if !aws.ToBool(cmp.Or(env.IgnoreConfiguredEndpoints, profile.IgnoreConfiguredEndpoints)) {
		fromEnv, _, _ := env.GetServiceBaseEndpoint(ctx, "S3") // both are lookups that cannot fail
		fromProfile, _, _ := profile.GetServiceBaseEndpoint(ctx, "S3")
		c.Endpoint = cmp.Or(c.Endpoint, fromEnv, env.BaseEndpoint, fromProfile, profile.BaseEndpoint)
	}
	if bundle := cmp.Or(c.CABundle, env.CustomCABundle, profile.CustomCABundle); bundle != "" && c.HTTP.TLSConfig == nil {
		roots, err := trust(bundle)
		if err != nil {
			return c, err
		}
		c.HTTP.TLSConfig = &tls.Config{RootCAs: roots.Value().Pool, MinVersion: tls.VersionTLS12}
		c.HTTP.Roots = roots
	}
	c = c.WithDefaults()
	return c, c.Valid()
}

// trust returns the system roots and those in a PEM file.
func trust(bundle string) (*reload.Files[reload.Authorities], error) {
	system, err := x509.SystemCertPool()
	if err != nil {
		system = x509.NewCertPool()
	}
	roots, err := reload.LoadAuthorities(bundle, system)
	if err != nil {
		return nil, fmt.Errorf("read the CA bundle (ca_bundle or AWS_CA_BUNDLE): %w", err)
	}
	return roots, nil
}
