// Package memnet is an in-memory network for tests on a fake clock. It blocks only on channels and
// timers, so a bubble can tell when every host is idle.
//
// Connections behave as TCP connections do. Writes are buffered, and a cut link delays data and the
// end of a stream without losing or reordering them.
package memnet

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"
)

// Everyone stands for all other hosts in Cut.
const Everyone = "*"

// firstFreePort is where the ports that the network assigns begin.
const firstFreePort = 30000

// Network connects named hosts. They share one address space, so they can all listen on loopback.
// It is safe for concurrent use.
type Network struct {
	latency func() time.Duration

	mu        sync.Mutex // also guards the hosts and connections
	listeners map[string]*listener
	ports     uint16
	cuts      map[link]int // the number of cuts that have not been healed
	healed    signal
}

// link is a pair of host names in ascending order.
type link [2]string

func between(a, b string) link { return link{min(a, b), max(a, b)} }

// New returns an empty network. latency returns the delay of one write; nil means none.
func New(latency func() time.Duration) *Network {
	if latency == nil {
		latency = func() time.Duration { return 0 }
	}
	return &Network{latency: latency, listeners: map[string]*listener{}, cuts: map[link]int{}}
}

// Cut silences the link between two hosts until heal is called. Cuts may overlap.
func (n *Network) Cut(a, b string) (heal func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts[between(a, b)]++
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.cuts[between(a, b)]--
		n.healed.broadcast()
	}
}

// obstacle returns nil if a can reach b, and otherwise a channel that is closed when that may
// have changed. The caller holds mu.
func (n *Network) obstacle(a, b string) <-chan struct{} {
	if n.cuts[between(a, b)]+n.cuts[between(a, Everyone)]+n.cuts[between(b, Everyone)] == 0 {
		return nil
	}
	return n.healed.next()
}

// Await waits until a can reach b, or ctx ends.
func (n *Network) Await(ctx context.Context, a, b string) error {
	for {
		n.mu.Lock()
		healed := n.obstacle(a, b)
		n.mu.Unlock()
		if healed == nil {
			return ctx.Err()
		}
		select {
		case <-healed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// freeAddress returns an address with the next assigned port. The caller holds mu.
func (n *Network) freeAddress() netip.AddrPort {
	n.ports++
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), firstFreePort+n.ports%firstFreePort)
}

// Host holds the sockets of one process.
type Host struct {
	net    *Network
	name   string
	closed bool
	open   map[socket]struct{}
}

// socket is a listener or a connection.
type socket interface{ closeLocked() }

// Host returns a new process on the named host.
func (n *Network) Host(name string) *Host {
	return &Host{net: n, name: name, open: map[socket]struct{}{}}
}

// Close closes all sockets at once and refuses new ones, as the end of a process does.
func (h *Host) Close() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.closed = true
	for s := range h.open {
		s.closeLocked()
	}
}

// Listen listens on IP:PORT. Port 0 selects a free port.
func (h *Host) Listen(_ context.Context, address string) (net.Listener, error) {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if at.Port() == 0 {
		at = n.freeAddress()
	}
	if h.closed {
		return nil, net.ErrClosed
	}
	if old := n.listeners[at.String()]; old != nil && !old.closed {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: syscall.EADDRINUSE}
	}
	l := &listener{host: h, at: at}
	n.listeners[at.String()], h.open[l] = l, struct{}{}
	return l, nil
}

// Dial connects to a listener. It waits while the link to the host that last used address is cut.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	n := h.net
	n.mu.Lock()
	l := n.listeners[address]
	n.mu.Unlock()
	if l != nil {
		if err := n.Await(ctx, h.name, l.host.name); err != nil {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if l = n.listeners[address]; l == nil || l.closed || h.closed {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	here, there := &conn{host: h, at: n.freeAddress()}, &conn{host: l.host, at: l.at}
	here.peer, there.peer = there, here
	h.open[here], l.host.open[there] = struct{}{}, struct{}{}
	l.backlog = append(l.backlog, there)
	l.changed.broadcast()
	return here, nil
}

type listener struct {
	host    *Host
	at      netip.AddrPort
	backlog []*conn
	closed  bool
	changed signal
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.at) }

func (l *listener) Accept() (net.Conn, error) {
	mu := &l.host.net.mu
	mu.Lock()
	defer mu.Unlock()
	for len(l.backlog) == 0 && !l.closed {
		changed := l.changed.next()
		mu.Unlock()
		<-changed
		mu.Lock()
	}
	if l.closed {
		return nil, net.ErrClosed
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

func (l *listener) Close() error {
	l.host.net.mu.Lock()
	defer l.host.net.mu.Unlock()
	l.closeLocked()
	return nil
}

func (l *listener) closeLocked() {
	for _, c := range l.backlog {
		c.closeLocked()
	}
	l.closed, l.backlog = true, nil
	delete(l.host.open, l)
	l.changed.broadcast()
}

// signal wakes all waiting goroutines. Its users hold Network.mu.
type signal struct{ c chan struct{} }

func (s *signal) next() <-chan struct{} {
	if s.c == nil {
		s.c = make(chan struct{})
	}
	return s.c
}

func (s *signal) broadcast() {
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}
