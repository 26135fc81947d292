package memnet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
)

// conn is one end of a connection. Network.mu guards its mutable fields.
type conn struct {
	host *Host
	at   netip.AddrPort
	peer *conn

	inbox           []packet
	closed          bool
	readBy, writeBy time.Time
	changed         signal
}

// packet is the unread part of one write.
type packet struct {
	due   time.Time
	bytes []byte
}

func expired(deadline time.Time) bool { return !deadline.IsZero() && !time.Now().Before(deadline) }

func (c *conn) Read(b []byte) (int, error) {
	n := c.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	for {
		healed, wake := n.obstacle(c.host.name, c.peer.host.name), c.readBy
		switch {
		case c.closed:
			return 0, net.ErrClosed
		case expired(c.readBy):
			return 0, os.ErrDeadlineExceeded
		case healed != nil:
		case len(c.inbox) == 0 && c.peer.closed:
			return 0, io.EOF
		case len(c.inbox) == 0:
		case expired(c.inbox[0].due):
			return c.take(b), nil
		case wake.IsZero() || c.inbox[0].due.Before(wake):
			wake = c.inbox[0].due
		}
		var timeout <-chan time.Time
		if !wake.IsZero() {
			timeout = time.After(time.Until(wake))
		}
		changed := c.changed.next()
		n.mu.Unlock()
		select {
		case <-changed:
		case <-healed:
		case <-timeout:
		}
		n.mu.Lock()
	}
}

func (c *conn) take(b []byte) int {
	first := &c.inbox[0]
	n := copy(b, first.bytes)
	if first.bytes = first.bytes[n:]; len(first.bytes) == 0 {
		c.inbox = c.inbox[1:]
	}
	return n
}

func (c *conn) Write(b []byte) (int, error) {
	n := c.host.net
	due := time.Now().Add(n.latency())
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case c.closed:
		return 0, net.ErrClosed
	case expired(c.writeBy):
		return 0, os.ErrDeadlineExceeded
	case c.peer.closed && n.obstacle(c.host.name, c.peer.host.name) == nil:
		return 0, &net.OpError{Op: "write", Net: "tcp", Err: syscall.EPIPE}
	case len(b) > 0:
		c.peer.inbox = append(c.peer.inbox, packet{due, bytes.Clone(b)})
		c.peer.changed.broadcast()
	}
	return len(b), nil
}

func (c *conn) Close() error { return c.change(c.closeLocked) }

func (c *conn) closeLocked() {
	c.closed, c.inbox = true, nil
	delete(c.host.open, c)
	c.changed.broadcast()
	c.peer.changed.broadcast()
}

// change calls f with the lock held, and wakes a blocked Read.
func (c *conn) change(f func()) error {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	f()
	c.changed.broadcast()
	return nil
}

func (c *conn) SetDeadline(t time.Time) error { return c.change(func() { c.readBy, c.writeBy = t, t }) }

func (c *conn) SetReadDeadline(t time.Time) error { return c.change(func() { c.readBy = t }) }

func (c *conn) SetWriteDeadline(t time.Time) error { return c.change(func() { c.writeBy = t }) }

func (c *conn) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(c.at) }

func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.peer.at) }
