package minio

import (
	"context"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/strandline-io/strandline/tiers/remote/internal/awsenv"
)

// envKeys returns the keys in the environment. Unlike the AWS chain, it also accepts MinIO's variables.
func envKeys() Credentials {
	for _, p := range []credentials.Provider{&credentials.EnvAWS{}, &credentials.EnvMinio{}} {
		if v, err := p.RetrieveWithCredContext(nil); err == nil && v.AccessKeyID != "" && v.SecretAccessKey != "" {
			return Credentials{AccessKey: v.AccessKeyID, SecretKey: v.SecretAccessKey, SessionToken: v.SessionToken}
		}
	}
	return Credentials{}
}

// provider adapts the shared credential cache to minio-go, which serializes calls to it.
type provider struct {
	source *awsenv.Credentials
	last   awsenv.Keys
}

// IsExpired implements credentials.Provider.
func (p *provider) IsExpired() bool {
	keys, valid := p.source.Cached()
	return !valid || keys != p.last
}

// Retrieve implements credentials.Provider.
func (p *provider) Retrieve() (credentials.Value, error) { return p.RetrieveWithCredContext(nil) }

// RetrieveWithCredContext implements credentials.Provider.
func (p *provider) RetrieveWithCredContext(cc *credentials.CredContext) (v credentials.Value, err error) {
	ctx := context.Background()
	if cc != nil && cc.Context != nil {
		ctx = cc.Context
	}
	p.last, err = p.source.Retrieve(ctx)
	return credentials.Value{
		AccessKeyID: p.last.AccessKeyID, SecretAccessKey: p.last.SecretAccessKey, SessionToken: p.last.SessionToken, SignerType: credentials.SignatureV4,
	}, err
}
