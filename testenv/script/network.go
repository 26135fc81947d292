package script

import (
	"context"
	"fmt"
	"net"
	"sync"
)

// network is an in-memory network. Its connections are pipes, so a synctest bubble can detect when
// both ends are blocked.
type network struct {
	mu        sync.Mutex
	listeners map[string]*listener
	conns     []net.Conn
	ports     int
}

func newNetwork() *network { return &network{listeners: map[string]*listener{}} }

// bind is the kafka.Bind of a node. Each call gets a port of its own.
func (n *network) bind(context.Context, string) (net.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ports++
	l := &listener{at: address(fmt.Sprintf("127.0.0.1:%d", n.ports)), conns: make(chan net.Conn), closed: make(chan struct{})}
	n.listeners[l.at.String()] = l
	return l, nil
}

// dial connects to a listener of the network.
func (n *network) dial(at string) (net.Conn, error) {
	n.mu.Lock()
	l := n.listeners[at]
	here, there := net.Pipe()
	n.conns = append(n.conns, here)
	n.mu.Unlock()
	if l == nil {
		return nil, net.ErrClosed
	}
	select {
	case l.conns <- there:
		return here, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// cut breaks every connection, as the end of a process does.
func (n *network) cut() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.conns {
		_ = c.Close() // closing a pipe cannot fail
	}
	n.conns = nil
}

// listener is a port of the network.
type listener struct {
	at     address
	conns  chan net.Conn
	once   sync.Once
	closed chan struct{}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *listener) Addr() net.Addr { return l.at }

type address string

func (address) Network() string  { return "memory" }
func (a address) String() string { return string(a) }
