// Package mesh carries requests between the nodes of a cluster. It runs HTTP/2 over connections
// that the inter-node listener has authenticated, so it needs no port or credentials of its own.
// docs/internals/format/peers.md describes the protocol.
package mesh

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/tiers"
)

// Options configures a Mesh.
type Options struct {
	Self    tiers.NodeID
	Dial    func(context.Context, tiers.NodeID) (net.Conn, error) // authenticates both ends
	Online  func(tiers.NodeID) bool
	Timeout time.Duration // after which a silent connection is closed
	Log     hclog.Logger
}

// Mesh sends requests to other nodes and serves theirs. A nil Mesh stands for a single node, where
// every request is local. All methods are safe for concurrent use.
type Mesh struct {
	o         Options
	mux       http.ServeMux
	transport *http.Transport
}

// New returns a Mesh without handlers.
func New(o Options) *Mesh {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true) // TLS, if any, is below
	// Only a whole frame counts as a sign of life, so a large one would end the connection on a slow link.
	limits := &http.HTTP2Config{SendPingTimeout: o.Timeout / 2, PingTimeout: o.Timeout / 2, MaxReadFrameSize: 16 << 10}
	return &Mesh{o: o, transport: &http.Transport{
		Protocols: &protocols, HTTP2: limits,
		IdleConnTimeout: time.Minute, DisableCompression: true,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			host, _, _ := net.SplitHostPort(address)
			id, err := strconv.ParseInt(host, 10, 32)
			if err != nil {
				return nil, err
			}
			ctx, cancel := context.WithTimeout(ctx, o.Timeout)
			defer cancel()
			return o.Dial(ctx, tiers.NodeID(id))
		},
	}}
}

// Close closes the idle outgoing connections.
func (m *Mesh) Close() { m.transport.CloseIdleConnections() }

// IsLocal reports whether a request for the node is served by this process.
func (m *Mesh) IsLocal(node tiers.NodeID) bool { return m == nil || node == m.o.Self }

// Handle serves the requests of other nodes that match an http.ServeMux pattern.
func (m *Mesh) Handle(pattern string, h http.Handler) {
	if m != nil {
		m.mux.Handle(pattern, h)
	}
}

// Do sends r to a node, replacing the scheme and host of its URL. It fails with NotLeader if the node
// is offline, and with TimedOut if the node may have received the request.
func (m *Mesh) Do(node tiers.NodeID, r *http.Request) (*http.Response, error) {
	if !m.o.Online(node) {
		return nil, tiers.Unlabeled(tiers.NotLeader, fmt.Errorf("node %d is offline: see `strandline cluster status`", node))
	}
	r.URL.Scheme, r.URL.Host = "http", strconv.Itoa(int(node))
	resp, err := m.transport.RoundTrip(r)
	if err != nil {
		return nil, noResponse(node, err)
	}
	return resp, nil
}

func noResponse(node tiers.NodeID, err error) error {
	return tiers.Unlabeled(tiers.TimedOut, fmt.Errorf("node %d did not respond: %w", node, err))
}

// Serve serves an authenticated connection until it is closed. When draining ends, requests in flight
// get a moment to finish.
func (m *Mesh) Serve(draining context.Context, conn net.Conn) {
	ln := &oneConn{conn: conn, addr: conn.LocalAddr()}
	closed := make(chan struct{})
	markClosed := sync.OnceFunc(func() { close(closed) })
	server := &http.Server{
		Handler: &m.mux, Protocols: m.transport.Protocols, HTTP2: m.transport.HTTP2, ReadHeaderTimeout: m.o.Timeout,
		ErrorLog: m.o.Log.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}),
		ConnState: func(_ net.Conn, state http.ConnState) {
			if state == http.StateClosed {
				markClosed()
			}
		},
	}
	_ = server.Serve(ln) // returns once it has accepted the connection
	select {
	case <-closed:
	case <-draining.Done():
		ctx, cancel := context.WithTimeout(context.WithoutCancel(draining), time.Second)
		defer cancel()
		if server.Shutdown(ctx) != nil {
			_ = server.Close() // the callers report the interruption
		}
	}
}

// oneConn is a listener that accepts a single connection.
type oneConn struct {
	conn net.Conn
	addr net.Addr
}

func (l *oneConn) Accept() (conn net.Conn, _ error) {
	if conn, l.conn = l.conn, nil; conn == nil {
		return nil, errors.New("the inter-node listener has already handed out its only connection")
	}
	return conn, nil
}

func (*oneConn) Close() error     { return nil }
func (l *oneConn) Addr() net.Addr { return l.addr }
