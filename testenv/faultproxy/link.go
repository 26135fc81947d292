package faultproxy

import (
	"bytes"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Link is a TCP proxy on loopback that can simulate a network partition.
type Link struct {
	Addr string

	mu       sync.Mutex
	healed   *sync.Cond
	frozen   bool
	conns    map[net.Conn]bool // false once silenced
	latency  time.Duration
	lateness time.Duration // of responses
	trigger  []byte
	bytes    int64
	requests int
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
			answered := new(atomic.Bool)
			go l.forward(client, server, false, answered)
			go l.forward(server, client, true, answered)
		}
	}()
	return l
}

// forward copies one direction. answered is true while the last bytes were a response.
func (l *Link) forward(from, to net.Conn, response bool, answered *atomic.Bool) {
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
		if live, open := l.conns[from]; open && !live {
			l.mu.Unlock()
			if err != nil {
				return
			}
			continue
		}
		if l.bytes += int64(n); err != nil {
			delete(l.conns, from)
		}
		var latency time.Duration
		if answered.Swap(response) && !response && err == nil {
			l.requests, latency = l.requests+1, l.latency
		}
		if response && err == nil {
			latency = l.lateness
		}
		l.mu.Unlock()
		if latency > 0 {
			<-time.After(latency)
		}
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

// Silence discards all further traffic of the open connections, as a firewall does that has lost its
// state. Neither side sees the other close. New connections work.
func (l *Link) Silence() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := range l.conns {
		l.conns[c] = false
	}
}

// RoundTrips returns how often a client has sent something after receiving a response.
func (l *Link) RoundTrips() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.requests
}

// Delay adds a latency to each round trip.
func (l *Link) Delay(latency time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.latency = latency
}

// DelayResponses delays what the server sends, so that a request takes effect well before its client knows.
func (l *Link) DelayResponses(lateness time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lateness = lateness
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
