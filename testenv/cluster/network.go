package cluster

import (
	"context"
	"io"
	"net"
	"sync"
)

// network holds a node's connections. While the node is paused, reads and writes block.
type network struct {
	mu      sync.Mutex
	resumed chan struct{} // closed while the node runs
	paused  bool
	open    map[io.Closer]struct{}
}

func newNetwork() *network {
	n := &network{resumed: make(chan struct{}), open: map[io.Closer]struct{}{}}
	close(n.resumed)
	return n
}

func (n *network) pause() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.paused {
		n.paused, n.resumed = true, make(chan struct{})
	}
}

func (n *network) resume() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.paused {
		n.paused = false
		close(n.resumed)
	}
}

// cut ends every connection and listener.
func (n *network) cut() {
	n.mu.Lock()
	open := n.open
	n.open = map[io.Closer]struct{}{}
	n.mu.Unlock()
	for c := range open {
		_ = c.Close()
	}
}

// running returns a channel that is closed while the node is not paused.
func (n *network) running() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.resumed
}

func (n *network) track(c io.Closer) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.open[c] = struct{}{}
}

func (n *network) untrack(c io.Closer) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.open, c)
}

// Listen is kafka.Options.Bind.
func (n *network) Listen(ctx context.Context, address string) (net.Listener, error) {
	var lc net.ListenConfig
	ln, err := lc.Listen(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	l := &listener{ln, n}
	n.track(l)
	return l, nil
}

// Dial is kafka.Dialer.Dial.
func (n *network) Dial(ctx context.Context, address string) (net.Conn, error) {
	var d net.Dialer
	nc, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return n.wrap(nc), nil
}

func (n *network) wrap(nc net.Conn) net.Conn {
	c := &conn{Conn: nc, net: n, closed: make(chan struct{})}
	n.track(c)
	return c
}

type listener struct {
	net.Listener
	net *network
}

func (l *listener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.net.wrap(nc), nil
}

// conn hangs while its node is paused.
type conn struct {
	net.Conn
	net    *network
	once   sync.Once
	closed chan struct{}
}

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.await()
	return n, err
}

func (c *conn) Write(b []byte) (int, error) {
	c.await()
	return c.Conn.Write(b)
}

func (c *conn) await() {
	select {
	case <-c.net.running():
	case <-c.closed:
	}
}

func (c *conn) Close() error {
	c.once.Do(func() { close(c.closed) })
	c.net.untrack(c)
	return c.Conn.Close()
}
