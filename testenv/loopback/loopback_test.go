package loopback

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

func TestClosedPortRefusesConnectionsAndStaysBound(t *testing.T) {
	addr, err := net.ResolveTCPAddr("tcp", Closed(t))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := net.DialTCP("tcp", nil, addr); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a connection to the port: %v", err)
	}
	// Unlike a listener, a client binds without SO_REUSEADDR.
	if _, err := net.DialTCP("tcp", addr, addr); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("binding the port: %v", err)
	}
}
