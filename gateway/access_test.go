package gateway

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/testenv/certs"
)

func TestAccessSettingsAreValidated(t *testing.T) {
	for want, edit := range map[string]func(*Config){
		"<nil>": func(c *Config) {
			c.Admin.Listen, c.Admin.TokenFile, c.ACLs.SuperUsers = "0.0.0.0:8092", "/tokens", "User:CN=a,O=b; User:c;"
		},
		"set admin.token_file":        func(c *Config) { c.Admin.Listen = "0.0.0.0:8092" },
		"both cert_file and key_file": func(c *Config) { c.Admin.KeyFile = "/key" },
		"admin.probes_listen":         func(c *Config) { c.Admin.ProbesListen = "8093" },
		"same port":                   func(c *Config) { c.Admin.ProbesListen = c.Kafka.Listen },
		"write User:NAME":             func(c *Config) { c.ACLs.SuperUsers = "root" },
		"with semicolons":             func(c *Config) { c.ACLs.SuperUsers = "User:a,User:b" },
	} {
		c := DefaultConfig()
		c.DataDir = "/data"
		edit(&c)
		if err := c.Validate(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestAdminCertificateIsMonitored(t *testing.T) {
	s, ca := newSite(t), certs.New(t)
	stopNode(t, s.Node)
	s.config.Admin.CertFile, s.config.Admin.KeyFile = ca.Issue("old")
	s.start()
	cert, key := ca.Issue("new")
	s.must(os.Rename(cert, s.config.Admin.CertFile))
	s.must(os.Rename(key, s.config.Admin.KeyFile))
	s.must(s.Reload())
	s.wantLogged("certificate reloaded: listener=admin.api", 1)
	s.wantLogged("certificate expires soon", 2)
}
