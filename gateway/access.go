package gateway

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/gateway/internal/certs"
	"github.com/strandline-io/strandline/gateway/internal/oauth"
	"github.com/strandline-io/strandline/tiers"
)

// ACLConfig configures the authorization of Kafka clients.
type ACLConfig struct {
	Enable       bool
	SuperUsers   string // principals, separated by semicolons
	AllowIfNoACL bool   // Kafka's allow.everyone.if.no.acl.found
}

func (c *Config) accessSettings() []setting {
	return []setting{
		text("admin.token_file", &c.Admin.TokenFile, "File of bearer tokens for the admin API, one per line, each "+
			"optionally followed by a scope and a name. "+
			"Changes apply without a restart. Empty: requests need no token, unless admin.oauth is set."),
		text("admin.tls.cert_file", &c.Admin.CertFile, "Certificate chain (PEM). If set, admin.listen serves HTTPS. The file is reloaded when it changes and on SIGHUP."),
		text("admin.tls.key_file", &c.Admin.KeyFile, "Private key of admin.tls.cert_file (PEM)."),
		boolean("admin.profiles", &c.Admin.Profiles,
			"Serve Go's profiles and execution traces at /v1/profiles/NAME, for the admin scope only."),
		text("admin.probes_listen", &c.Admin.ProbesListen, "Address of an additional listener that serves only /livez, /readyz, /startupz and /metrics, without TLS or tokens. Empty: none."),
		boolean("acls.enable", &c.ACLs.Enable, "Enforce Kafka ACLs on all client listeners. Operations that no ACL allows are denied."),
		text("acls.super_users", &c.ACLs.SuperUsers, "Principals that bypass ACLs, separated by semicolons, such as User:admin;User:CN=ops. Equivalent to Kafka's super.users."),
		boolean("acls.allow_everyone_if_no_acl_found", &c.ACLs.AllowIfNoACL, "Allow all operations on resources that no ACL covers, Kafka's allow.everyone.if.no.acl.found."),
	}
}

func (c ACLConfig) superUsers() (out []string) {
	for principal := range strings.SplitSeq(c.SuperUsers, ";") {
		if principal = strings.TrimSpace(principal); principal != "" {
			out = append(out, principal)
		}
	}
	return out
}

func (c *Config) checkAccess() error {
	var errs []error
	if (c.Admin.CertFile == "") != (c.Admin.KeyFile == "") {
		errs = append(errs, errors.New("admin.tls needs both cert_file and key_file"))
	}
	if c.Admin.ProbesListen != "" {
		_, _, err := splitAddress("admin.probes_listen", c.Admin.ProbesListen)
		errs = append(errs, err)
	}
	for _, principal := range c.ACLs.superUsers() {
		if name, ok := strings.CutPrefix(principal, "User:"); !ok || name == "" || name == "*" || strings.Contains(name, "User:") {
			errs = append(errs, fmt.Errorf("acls.super_users: %q is not a principal; write User:NAME, and separate principals with semicolons", principal))
		}
	}
	return errors.Join(errs...)
}

// isClientVariable reports whether an environment variable configures the CLI instead of the node.
func isClientVariable(name string) bool {
	return name == envPrefix+"ADMIN" || name == client.TokenVariable || name == client.CAFileVariable
}

// keepAuditEvents exempts the audit logger from log.level.
func keepAuditEvents(sub hclog.Logger) hclog.Logger {
	if strings.HasSuffix(sub.Name(), "."+access.AuditLogger) {
		sub.SetLevel(hclog.Info)
	}
	return sub
}

// accessState is the part of a Node that openOAuth and openAccess create.
type accessState struct {
	authorizer *access.Authorizer
	adminKeys  *certs.Keyring  // nil without TLS
	verifier   *oauth.Verifier // nil without an issuer
}

func (a accessState) adminTLS() *tls.Config {
	if a.adminKeys == nil {
		return nil
	}
	return a.adminKeys.Config()
}

func (n *Node) openAccess(ctx context.Context) (err error) {
	documents, ok := n.store.(control.DocumentStore)
	if n.c.ACLs.Enable && !ok {
		return tiers.E(tiers.InvalidConfig, "start", "acls.enable", "the configured control database store does not support ACLs")
	}
	n.access.authorizer, err = access.Open(ctx, access.Options{
		ACLs: n.c.ACLs.Enable, SuperUsers: n.c.ACLs.superUsers(), AllowIfNoACL: n.c.ACLs.AllowIfNoACL, TokenFile: n.c.Admin.TokenFile,
		Documents: n.publishedDocuments(documents), Log: n.d.Log,
		Issued: n.issuedGrant(),
	})
	if err != nil {
		return err
	}
	if a := n.c.Admin; a.CertFile != "" {
		if n.access.adminKeys, err = certs.Load(certs.Files{CertFile: a.CertFile, KeyFile: a.KeyFile}); err != nil {
			return tiers.E(tiers.InvalidConfig, "start", "admin.tls", "%w", err)
		}
	}
	var stored control.Document
	if ok {
		if stored, err = documents.Document(ctx, access.DocumentKind, ""); err != nil {
			return err
		}
	}
	n.c.warnAboutAccess(n.d.Log, stored.Version > 0)

	n.addFiles(n.access.authorizer.Files())
	n.startTask(ctx, "stop the authorizer", n.access.authorizer.Run)
	if keys := n.access.adminKeys; keys != nil {
		monitor := certs.NewMonitor(n.d.Registry)
		monitor.ReportExpiry(n.d.Log, adminListener, keys)
		n.watchFiles(ctx, monitor.Watch(n.d.Log, adminListener, keys))
	}
	return nil
}

func (c *Config) warnAboutAccess(log hclog.Logger, hasACLs bool) {
	switch host, _, _ := splitAddress("", c.Admin.Listen); {
	case isLoopback(host):
	case !c.Admin.authenticates():
		log.Warn("admin API is exposed without authentication, so any caller can read and delete data; set admin.token_file", "address", c.Admin.Listen)
	case c.Admin.CertFile == "":
		log.Warn("admin API is exposed without TLS, so tokens cross the network unencrypted; set admin.tls.cert_file", "address", c.Admin.Listen)
	}
	if c.listensForTokens() && c.OAuth.RequiredClaim == "" && (!c.ACLs.Enable || c.ACLs.AllowIfNoACL) {
		log.Warn("any account of the issuer that can get a token for the audience has access to Kafka; "+
			"set oauth.required_claim, or enable ACLs that deny by default", "audience", c.OAuth.Audience)
	}
	switch a := c.ACLs; {
	case !a.Enable && (hasACLs || a.SuperUsers != ""):
		log.Warn("ACLs are configured but not enforced; set acls.enable")
	case a.Enable && !hasACLs && !a.AllowIfNoACL && len(a.superUsers()) == 0:
		log.Warn("all Kafka clients are denied because there are no ACLs and no super users; set acls.super_users")
	}
}

// adminListener names the admin API in the certificate metrics. A Kafka listener may be called admin.
const adminListener = "admin.api"

// ProbesAddr returns the address of the probes listener, or "" if there is none.
func (n *Node) ProbesAddr() string { return n.admin.ProbesAddr() }
