package gateway

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/testenv/certs"
	"github.com/strandline-io/strandline/testenv/issuer"
)

func TestFailedReloadsAreWarningsOfAReadyNode(t *testing.T) {
	const token = "0123456789abcdef"
	s, ca := newSite(t), certs.New(t)
	stopNode(t, s.Node)
	c, dir := &s.config, t.TempDir()
	c.Kafka.TLS.CertFile, c.Kafka.TLS.KeyFile = ca.Issue("kafka")
	c.Admin.TokenFile, c.OAuth.KeysTokenFile = filepath.Join(dir, "admin"), filepath.Join(dir, "keys")
	c.OAuth.Issuer, c.OAuth.Audience, c.OAuth.CAFile = issuer.Start(t).URL, "kafka", ca.File
	s.must(os.WriteFile(c.Admin.TokenFile, []byte(token), 0o600))
	s.must(os.WriteFile(c.OAuth.KeysTokenFile, []byte(token), 0o600))
	s.start()
	api := s.api.WithToken(token)
	warningsWith := func(path string, text []byte) string {
		s.must(os.WriteFile(path+".new", text, 0o600))
		s.must(os.Rename(path+".new", path))
		_ = s.Reload() // a periodic reload may have reported the error first
		health, err := api.Ready(t.Context())
		if err != nil || health.Status != "ok" {
			t.Fatalf("%+v, %v", health, err)
		}
		return fmt.Sprint(health.Warnings)
	}
	for name, path := range map[string]string{
		"the TLS certificate of listener main": c.Kafka.TLS.KeyFile, "admin.token_file": c.Admin.TokenFile,
		"oauth.ca_file": c.OAuth.CAFile, "oauth.jwks_token_file": c.OAuth.KeysTokenFile,
	} {
		valid, err := os.ReadFile(path)
		s.must(err)
		if got := warningsWith(path, []byte("not valid")); !strings.Contains(got, "reloading "+name+" failed") {
			t.Errorf("%s is invalid: %s", name, got)
		}
		if got := warningsWith(path, valid); strings.Contains(got, "reloading") {
			t.Errorf("%s is valid again: %s", name, got)
		}
	}
}
