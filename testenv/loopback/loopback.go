// Package loopback provides loopback addresses for tests.
package loopback

import (
	"net"
	"testing"
)

// Closed returns a host:port that refuses connections until the test ends. A connection that outlives
// its listener keeps the port bound, so the system does not assign it to a parallel test.
func Closed(t testing.TB) string {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	keep := func(c net.Conn, err error) {
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
	}
	keep(new(net.Dialer).DialContext(t.Context(), "tcp", l.Addr().String()))
	keep(l.Accept())
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	return l.Addr().String()
}
