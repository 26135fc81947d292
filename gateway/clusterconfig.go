package gateway

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"
)

// ClusterConfig configures a node that shares a control database with others.
type ClusterConfig struct {
	Listen, Advertised        string // addresses of the inter-node listener
	CertFile, KeyFile, CAFile string // empty: nodes authenticate with the cluster secret
	AllowPlaintext            bool
	Lease                     time.Duration
	ReplicaLag                time.Duration
	BalanceDelay              time.Duration // 0: leadership is not balanced automatically
}

func defaultCluster() ClusterConfig {
	return ClusterConfig{Listen: "127.0.0.1:0", Lease: 10 * time.Second, ReplicaLag: 30 * time.Second, BalanceDelay: 30 * time.Second}
}

func (c *Config) clusterSettings() []setting {
	k := &c.Cluster
	control := text("control", &c.Control, "URL of the PostgreSQL database that the nodes of a cluster share, as in postgres://USER@HOST/DATABASE. "+
		"PGPASSWORD and ~/.pgpass are read. Empty: a single node with SQLite in the data directory.")
	control.show = redactControl
	return []setting{
		control,
		text("cluster.listen", &k.Listen, "Listen address for connections from other nodes. It is published in the control database, so port 0 (any free port) can be used."),
		text("cluster.advertised", &k.Advertised, "Address at which other nodes reach cluster.listen. Empty: the listen address."),
		text("cluster.tls.cert_file", &k.CertFile, "Certificate (PEM) for mutual TLS between nodes, with the DNS name node-ID.strandline.internal. Empty: nodes authenticate with a secret from the control database, without encryption."),
		text("cluster.tls.key_file", &k.KeyFile, "Private key (PEM) of cluster.tls.cert_file."),
		text("cluster.tls.ca_file", &k.CAFile, "Certificate authority (PEM) that signs only this cluster's nodes."),
		boolean("cluster.allow_plaintext", &k.AllowPlaintext, "Allow cluster.listen to be reachable from other machines without TLS."),
		duration("cluster.lease", &k.Lease, 0, time.Hour, "How long a node may be unreachable before other nodes take over its partitions, like Kafka's broker.session.timeout.ms. At least 1s."),
		duration("cluster.replica_lag", &k.ReplicaLag, 0, time.Hour, "How long a follower may lag before it leaves the in-sync replicas, Kafka's replica.lag.time.max.ms."),
		duration("cluster.balance_delay", &k.BalanceDelay, 0, 24*time.Hour, "How long a node must be online before it becomes the leader again of the partitions for which it is the preferred replica. 0 turns automatic leader balancing off."),
	}
}

// redactControl removes the passwords from a PostgreSQL URL.
func redactControl(raw string) string {
	u, err := url.Parse(raw)
	if err != nil || raw != "" && u.Scheme == "" {
		return redacted
	}
	query := u.Query()
	for key := range query {
		if strings.Contains(key, "password") {
			query.Set(key, "xxxxx")
		}
	}
	u.RawQuery = query.Encode()
	return u.Redacted()
}

func (c *Config) checkCluster() error {
	if c.Control == "" {
		return nil
	}
	k := &c.Cluster
	host, _, err := splitAddress("cluster.listen", k.Listen)
	switch {
	case !strings.HasPrefix(c.Control, "postgres://") && !strings.HasPrefix(c.Control, "postgresql://"):
		return errors.New("the control setting must be a URL such as postgres://USER@HOST/DATABASE, or empty for a single node")
	case c.Bucket == "" || c.Bucket == "memory:":
		return errors.New("a cluster needs a bucket that all nodes share: set bucket")
	case c.AutoRebuild:
		return errors.New("auto_rebuild cannot be used in a cluster: remove the setting; a cluster node with an empty disk recovers from the other nodes")
	case k.Lease < time.Second:
		return errors.New("cluster.lease must be at least 1s")
	case err != nil:
		return err
	case (k.CertFile == "") != (k.KeyFile == "") || (k.CertFile == "") != (k.CAFile == ""):
		return errors.New("cluster.tls needs cert_file, key_file and ca_file together")
	case !isLoopback(host) && k.CertFile == "" && !k.AllowPlaintext:
		return fmt.Errorf("cluster.listen %s is reachable from other machines without encryption: set cluster.tls.cert_file, or cluster.allow_plaintext if the network is trusted", k.Listen)
	}
	return (&ListenerConfig{Listen: k.Listen, Advertised: k.Advertised}).checkAdvertised("cluster", host)
}

// ValidateShared is Validate for a command that uses only a cluster's database and bucket.
func (c *Config) ValidateShared() error {
	return errors.Join(c.checkValues(), c.checkBucket(), c.checkCluster())
}
