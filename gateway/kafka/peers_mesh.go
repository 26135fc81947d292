package kafka

import (
	"io"
	"net"
	"time"
)

// serveMesh serves an authenticated connection that carries HTTP/2 instead of replication, and
// reports whether the connection has ended. The HTTP/2 preface would be a frame size of over 1 GiB.
func (c *conn) serveMesh() bool {
	if c.srv.mesh == nil || c.reader.within(c.srv.lim.IdleTimeout) != nil {
		return false
	}
	if start, err := c.reader.r.Peek(3); err != nil || string(start) != "PRI" {
		// The mesh closes a spare connection unused. It must not replace the node's replication connection.
		return err != nil
	}
	c.srv.mu.Lock()
	delete(c.srv.conns, c) // the mesh drains the connection itself
	c.srv.mu.Unlock()
	if c.nc.SetDeadline(time.Time{}) == nil {
		c.srv.mesh.Serve(c.half.draining, bufferedConn{c.nc, c.reader.r})
	}
	return true
}

// bufferedConn is a connection whose first bytes are already in a buffer.
type bufferedConn struct {
	net.Conn
	buffer io.Reader
}

func (c bufferedConn) Read(p []byte) (int, error) { return c.buffer.Read(p) }
