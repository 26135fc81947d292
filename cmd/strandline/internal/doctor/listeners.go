package doctor

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/kafka"
)

// lookupTimeout limits a DNS lookup or an admin request.
const lookupTimeout = 3 * time.Second

// listeners checks the addresses of the node.
func (e *checker) listeners(ctx context.Context) []Check {
	node := e.node(ctx)
	var checks []Check
	for _, l := range e.c.Kafka.Opened() {
		checks = append(checks, e.port(ctx, l.Key+".listen", l.Listen, node))
		if l.Advertised != "" {
			checks = append(checks, e.advertised(ctx, l.Key+".advertised", l.Advertised))
		}
		if files := l.Certificate(); files != nil {
			checks = append(checks, certificate(l.Key+".tls", *files, time.Now()))
		}
	}
	if k := e.c.Cluster; k.CertFile != "" && e.c.Control != "" {
		files := kafka.Certificate{CertFile: k.CertFile, KeyFile: k.KeyFile, ClientCAFile: k.CAFile}
		checks = append(checks, certificate("cluster.tls", files, time.Now()))
	}
	if a := e.c.Admin; a.CertFile != "" {
		checks = append(checks, certificate("admin.tls", kafka.Certificate{CertFile: a.CertFile, KeyFile: a.KeyFile}, time.Now()))
	}
	if e.c.OAuth.Issuer != "" {
		checks = append(checks, e.issuer(ctx))
	}
	if e.c.SchemaRegistry.URL != "" {
		checks = append(checks, e.schemaRegistry(ctx))
	}
	if address := e.c.Admin.ProbesListen; address != "" {
		checks = append(checks, e.port(ctx, "admin.probes_listen", address, node))
	}
	return append(checks, e.port(ctx, "admin.listen", e.c.Admin.Listen, node))
}

// node returns the node at the admin address, or nil if there is none.
func (e *checker) node(ctx context.Context) *client.Cluster {
	if strings.HasSuffix(e.c.Admin.Listen, ":0") {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	c, err := client.New(e.c.Admin.Listen, nil).Cluster(ctx)
	if err != nil || c.ClusterID == "" {
		return nil
	}
	return &c
}

// port checks whether a node could listen on address.
func (e *checker) port(ctx context.Context, name, address string, node *client.Cluster) Check {
	l, err := e.listen(ctx, "tcp", address)
	if err == nil {
		_ = l.Close() // it has accepted no connections
		return ok(name, "%s is free", address)
	}
	c := ok(name, "%s: %v", address, err)
	switch {
	case errors.Is(err, syscall.EADDRINUSE) && node != nil && e.running.held:
		c.Found = address + " is used by the running node, version " + node.Version
		return c
	case errors.Is(err, syscall.EADDRINUSE) && node != nil:
		return c.fail("a node with another data directory is using this address (cluster %s): stop it, or change %s", node.ClusterID, name)
	case errors.Is(err, syscall.EADDRINUSE) && e.running.held:
		c.Found = address + " is used by a process, probably the running node"
		return c
	case errors.Is(err, syscall.EADDRINUSE):
		return c.fail("stop the process that uses the port (see ss -ltnp), or change %s", name)
	case errors.Is(err, os.ErrPermission):
		return c.fail("ports below 1024 are privileged: choose another port, or give the program CAP_NET_BIND_SERVICE")
	}
	return c.fail("set %s to an address of this machine", name)
}

// renewBefore is the remaining validity below which a certificate causes a warning.
const renewBefore = 14 * 24 * time.Hour

// issuer fetches the keys that verify tokens.
func (e *checker) issuer(ctx context.Context) Check {
	const name = "oauth.issuer"
	if err := e.c.OAuth.CheckIssuer(ctx); err != nil {
		return ok(name, "%v", err).fail("correct oauth.issuer, oauth.jwks_url or oauth.ca_file, or no token is accepted")
	}
	return ok(name, "its signing keys were fetched")
}

func (e *checker) schemaRegistry(ctx context.Context) Check {
	const name = "schema_registry"
	if err := e.c.SchemaRegistry.Check(ctx); err != nil {
		return ok(name, "%v", err).fail("correct the schema_registry settings, or rules and erase requests will wait")
	}
	return ok(name, "it answers requests for schemas")
}

// certificate checks a listener's TLS files.
func certificate(name string, files kafka.Certificate, now time.Time) Check {
	expires, err := kafka.CheckCertificate(files)
	if err != nil {
		return ok(name, "%v", err).fail("provide a matching certificate and key that the node can read")
	}
	c := ok(name, "%s expires on %s", files.CertFile, expires.Format(time.DateOnly))
	switch {
	case now.After(expires):
		return c.fail("renew the certificate: it has expired, or an intermediate in its file has, so clients " +
			"can reject it; remove an intermediate that they do not need; the node loads the new files automatically")
	case now.Add(renewBefore).After(expires):
		return c.warn("renew the certificate soon; the node loads the new files automatically")
	}
	return c
}

// advertised resolves the host of an advertised address.
func (e *checker) advertised(ctx context.Context, name, address string) Check {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return skip(name, "%v", err) // the config check reports the error
	}
	addrs, err := e.lookupHost(ctx, host)
	c := ok(name, "%s resolves to %v", host, addrs)
	if err != nil {
		c.Found = err.Error()
		return c.warn("make sure that clients can resolve the advertised address %s; this machine cannot", address)
	}
	return c
}
