// Package loopback provides loopback addresses for tests.
package loopback

import (
	"net"
	"testing"
)

// Closed returns the host:port of a listener that it opened and closed, so connections to it are
// refused. A fixed port could belong to another program.
func Closed(t testing.TB) string {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	return l.Addr().String()
}
