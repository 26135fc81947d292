package kafka

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"strconv"
	"strings"

	"github.com/strandline-io/strandline/gateway/internal/certs"
	"github.com/strandline-io/strandline/tiers"
)

// Trust configures how nodes authenticate each other: with a shared secret or with certificates. A
// listener with a Trust accepts only authenticated nodes, and serves no client requests.
//
// The secret authenticates the start of a connection, but provides neither encryption nor
// integrity. Use certificates on an untrusted network.
type Trust struct {
	Cluster string       // cluster ID
	Node    tiers.NodeID // this node's ID

	Secret []byte // at least 32 random bytes

	// Certificate must be issued for this node's NodeName. Authority must sign only this cluster's
	// nodes.
	Certificate *tls.Certificate
	Authority   *x509.CertPool

	keys *certs.Keyring // set by LoadFiles; replaces the two fields above
}

// LoadFiles sets Certificate and Authority from PEM files. The server that listens with t reloads the files
// when they change, for new connections in both directions.
func (t *Trust) LoadFiles(certFile, keyFile, caFile string) error {
	files := certs.Files{CertFile: certFile, KeyFile: keyFile, ClientCAFile: caFile}
	keys, err := certs.LoadChecked(files, func(c *tls.Config) error {
		return c.Certificates[0].Leaf.VerifyHostname(NodeName(t.Node))
	})
	if err != nil {
		return err
	}
	own, authority := keys.Current()
	t.keys, t.Certificate, t.Authority = keys, &own, authority
	return nil
}

// minSecretBytes keeps the secret from being guessed from a proof.
const minSecretBytes = 32

func (t *Trust) valid() error {
	switch {
	case t.Certificate == nil && len(t.Secret) < minSecretBytes:
		return fmt.Errorf("an inter-node listener needs a certificate or a secret of at least %d random bytes; the secret has %d", minSecretBytes, len(t.Secret))
	case t.Certificate != nil && len(t.Secret) > 0:
		return fmt.Errorf("configure either a node certificate or a secret, not both")
	case t.Certificate != nil && t.Authority == nil:
		return fmt.Errorf("a node certificate requires a certificate authority to verify peers")
	}
	return nil
}

const (
	namePrefix = "node-"
	nameSuffix = ".strandline.internal"
)

// NodeName is the DNS name in a node's certificate.
func NodeName(n tiers.NodeID) string { return namePrefix + strconv.Itoa(int(n)) + nameSuffix }

// certified returns the one node that a certificate names.
func certified(c *x509.Certificate) (tiers.NodeID, error) {
	found := tiers.NodeID(-1)
	for _, name := range c.DNSNames {
		digits, ok := strings.CutSuffix(name, nameSuffix)
		if !ok {
			continue
		}
		digits, ok = strings.CutPrefix(digits, namePrefix)
		n, err := strconv.ParseUint(digits, 10, 31)
		if !ok || err != nil || found >= 0 || NodeName(tiers.NodeID(n)) != name {
			return -1, fmt.Errorf("certificate for %v must have exactly one name of the form %s", c.DNSNames, NodeName(1))
		}
		found = tiers.NodeID(n)
	}
	if found < 0 {
		return -1, fmt.Errorf("certificate for %v has no node name of the form %s", c.DNSNames, NodeName(1))
	}
	return found, nil
}

// callerTLS configures outgoing connections to a node, and calleeTLS incoming ones.
func (t *Trust) callerTLS(to tiers.NodeID) *tls.Config {
	own, authority := t.current()
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{own}, RootCAs: authority, ServerName: NodeName(to),
	}
}

func (t *Trust) calleeTLS() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		own, authority := t.current()
		return &tls.Config{
			MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{own}, ClientCAs: authority,
			ClientAuth: tls.RequireAndVerifyClientCert, SessionTicketsDisabled: true,
		}, nil
	}}
}

func (t *Trust) current() (tls.Certificate, *x509.CertPool) {
	if t.keys != nil {
		return t.keys.Current()
	}
	return *t.Certificate, t.Authority
}
