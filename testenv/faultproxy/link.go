package faultproxy

import (
	"bytes"
	"context"
	"net"
	"sync"
	"testing"
)

// Link is a TCP proxy on loopback that can simulate a network partition.
type Link struct {
	Addr string

	mu      sync.Mutex
	healed  *sync.Cond
	frozen  bool
	conns   map[net.Conn]bool
	trigger []byte
	bytes   int64
}

// NewLink forwards connections to upstream until the test ends.
func NewLink(tb testing.TB, upstream string) *Link {
	tb.Helper()
	ln, err := new(net.ListenConfig).Listen(tb.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	l := &Link{Addr: ln.Addr().String(), conns: map[net.Conn]bool{}}
	l.healed = sync.NewCond(&l.mu)
	tb.Cleanup(func() { _ = ln.Close(); l.Reset(); l.Freeze(false) })
	go func() {
		for client, err := ln.Accept(); err == nil; client, err = ln.Accept() {
			server, err := new(net.Dialer).DialContext(context.WithoutCancel(tb.Context()), "tcp", upstream)
			if err != nil {
				_ = client.Close()
				continue
			}
			l.mu.Lock()
			l.conns[client], l.conns[server] = true, true
			l.mu.Unlock()
			go l.forward(client, server, false)
			go l.forward(server, client, true)
		}
	}()
	return l
}

func (l *Link) forward(from, to net.Conn, response bool) {
	buf := make([]byte, 64<<10)
	for {
		n, err := from.Read(buf)
		l.mu.Lock()
		for l.frozen {
			l.healed.Wait()
		}
		if response && l.trigger != nil && bytes.Contains(buf[:n], l.trigger) {
			l.trigger, err = nil, net.ErrClosed
		}
		if l.bytes += int64(n); err != nil {
			delete(l.conns, from)
		}
		l.mu.Unlock()
		if err == nil {
			_, err = to.Write(buf[:n])
		}
		if err != nil {
			_, _ = from.Close(), to.Close()
			return
		}
	}
}

// Bytes returns the traffic so far, in both directions.
func (l *Link) Bytes() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bytes
}

// Freeze holds all traffic, without closing any connection, or lets it flow again.
func (l *Link) Freeze(frozen bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.frozen = frozen
	l.healed.Broadcast()
}

// Reset closes the open connections, and so discards the traffic that Freeze holds.
func (l *Link) Reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := range l.conns {
		_ = c.Close()
	}
	clear(l.conns)
}

// DropResponse closes a connection instead of delivering the next response that contains text.
// The returned function reports whether that has happened.
func (l *Link) DropResponse(text string) (dropped func() bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.trigger = []byte(text)
	return func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.trigger == nil
	}
}
