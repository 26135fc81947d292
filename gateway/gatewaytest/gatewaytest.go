// Package gatewaytest runs a Strandline node inside a Go test.
//
//	node := gatewaytest.Start(t)
//	client, err := kgo.NewClient(kgo.SeedBrokers(node.KafkaAddr()))
//
// The methods of a Node fail the test on an error, so call them from the test's goroutine.
package gatewaytest

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
)

// Option changes a node's configuration before the node starts.
type Option func(*gateway.Config)

// WithBucket replaces the temporary bucket with the one at a URL, such as
// s3://logs/test?endpoint=http://127.0.0.1:9000. A missing bucket is created. The prefix must be
// unused, and its objects are not deleted after the test.
func WithBucket(url string) Option {
	return func(c *gateway.Config) { c.Bucket, c.CreateBucket = url, strings.HasPrefix(url, "s3:") }
}

// WithFreshPrefix is WithBucket with a new random prefix below the URL's, so that tests can share a bucket
// and run repeatedly.
func WithFreshPrefix(url string) Option {
	return func(c *gateway.Config) {
		path, _, _ := strings.Cut(url, "?")
		WithBucket(strings.TrimSuffix(path, "/") + "/test-" + rand.Text() + url[len(path):])(c)
	}
}

// Node is a running node. It keeps its addresses until the test ends.
type Node struct {
	t       testing.TB
	config  gateway.Config
	node    *gateway.Node
	sockets map[string]*net.TCPListener // by address
}

// Start starts a node on free loopback ports, with a temporary data directory and bucket, and stops
// it when the test ends. Topics are created on first use, and errors of the node go to the test's log.
func Start(t testing.TB, options ...Option) *Node {
	t.Helper()
	n := &Node{t: t, config: gateway.DefaultConfig(), sockets: map[string]*net.TCPListener{}}
	c := &n.config
	c.DataDir, c.Bucket, c.LogLevel = t.TempDir(), "dir:"+t.TempDir(), "error"
	c.Kafka.Listen, c.Admin.Listen = n.reservePort(), n.reservePort()
	c.Groups.InitialDelay = 0
	for _, option := range options {
		option(c)
	}
	n.check("check the configuration", c.Validate())
	n.start()
	t.Cleanup(func() {
		if err := n.node.Stop(context.WithoutCancel(t.Context())); err != nil && !t.Failed() {
			t.Errorf("gatewaytest: stop the node: %v", err)
		}
	})
	return n
}

// KafkaAddr returns the bootstrap address for Kafka clients, as HOST:PORT.
func (n *Node) KafkaAddr() string { return n.node.KafkaAddr() }

// Admin returns a client of the node's admin API.
func (n *Node) Admin() *client.Client { return client.New(n.node.AdminAddr(), nil) }

// switchTimeout bounds a switch, which has to upload the topic's records.
const switchTimeout = 2 * time.Minute

// Switch makes an existing topic object-first, and returns once all its records are in the bucket.
func (n *Node) Switch(topic string) {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), switchTimeout)
	defer cancel()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	status, err := n.Admin().Switch(ctx, topic, client.Switch{Action: client.SwitchStart})
	for err == nil && !status.Done {
		<-tick.C
		status, err = n.Admin().SwitchStatus(ctx, topic)
	}
	n.check("switch topic "+topic, err)
}

// LoseDisk stops the node without uploading anything, deletes its data directory, rebuilds it from
// the bucket and starts it again. Object-first topics keep every acknowledged record. Classic topics
// lose the records that were not uploaded.
func (n *Node) LoseDisk() {
	n.t.Helper()
	n.node.Broker().Fence(errors.New("the test called LoseDisk"))
	_ = n.node.Stop(n.t.Context()) // a fenced node may report that it could not upload
	n.check("delete the data directory", os.RemoveAll(n.config.DataDir))
	_, err := gateway.Rebuild(n.t.Context(), n.config, gateway.RebuildDeps{Log: n.log()})
	n.check("rebuild the node", err)
	n.start()
}

func (n *Node) start() {
	n.t.Helper()
	node, err := gateway.Start(n.t.Context(), n.config, gateway.Deps{Log: n.log(), Bind: n.bind})
	n.check("start the node", err)
	n.node = node
}

func (n *Node) log() hclog.Logger { return gateway.NewLogger(n.config, n.t.Output()) }

// reservePort opens a socket that outlives the node's restarts, so that no other process can take
// the port in between.
func (n *Node) reservePort() string {
	n.t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	n.check("listen", err)
	n.t.Cleanup(func() { _ = l.Close() })
	n.sockets[l.Addr().String()] = l
	return l.Addr().String()
}

// bind returns a duplicate of a reserved socket, or listens on an address that an option has set.
func (n *Node) bind(ctx context.Context, address string) (net.Listener, error) {
	l := n.sockets[address]
	if l == nil {
		return new(net.ListenConfig).Listen(ctx, "tcp", address)
	}
	f, err := l.File()
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // the listener has its own descriptor
	return net.FileListener(f)
}

func (n *Node) check(what string, err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatalf("gatewaytest: %s: %v", what, err)
	}
}
