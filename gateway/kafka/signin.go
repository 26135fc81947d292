package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/users"
)

// Sign in: what happens on a listener that wants to know who its clients are, before
// anything else is served. The reader does not run yet. The exchange is that of
// 17_sasl_handshake.go and 36_sasl_authenticate.go, which also serve clients that
// authenticate again later (KIP-368).

const (
	// mostSignIn is the largest request of a client that nobody knows yet.
	mostSignIn = 64 << 10
	// refusalAfter is when a refusal is answered, counted from the request: whoever
	// tries passwords has to wait, and learns nothing from how long it takes.
	refusalAfter = time.Second
)

// visitor is who a connection belongs to. It is the handler's.
type visitor struct {
	mechanism users.Mechanism
	login     *users.Login // under way; nil: none
	who       *users.Who   // nil: nobody has shown who they are
	until     time.Time    // zero: as long as the connection
	raw       bool         // the login began with SaslHandshake v0
}

// signIn reports whether the client has shown who it is.
func (c *conn) signIn() bool {
	open := table{}
	for _, key := range []int16{keyAPIVersions, keySASLHandshake, keySASLAuthenticate} {
		open[key] = c.srv.apis[key]
	}
	c.reader.apis, c.reader.most, c.reader.until = open, mostSignIn, time.Now().Add(c.srv.lim.SignInTimeout)
	for c.visitor.who == nil {
		if c.visitor.raw {
			return c.rawTokens() && c.greet()
		}
		c.reader.known = false
		f, err := c.reader.next(c.gone)
		if err != nil {
			c.end(err)
			return false
		}
		if !c.handle(f) {
			return false
		}
	}
	return c.greet()
}

// greet opens everything to the client.
func (c *conn) greet() bool {
	c.reader.apis, c.reader.most, c.reader.until = c.srv.apis, c.srv.lim.MaxControlBytes, time.Time{}
	return true
}

// rawTokens goes on with a login that began with SaslHandshake v0: a frame is a token and
// nothing else, and a refusal is a connection that ends.
func (c *conn) rawTokens() bool {
	for c.visitor.who == nil {
		said, err := c.reader.token()
		if err != nil {
			c.end(err)
			return false
		}
		answer, err := c.step(c.gone, said, time.Now())
		if err != nil {
			return false
		}
		if err := c.send(net.Buffers{append(binary.BigEndian.AppendUint32(nil, uint32(len(answer))), answer...)}); err != nil {
			return false
		}
	}
	return true
}

// step goes on with the login. An error ends the connection: users.ErrRefused, once it
// has waited, or what keeps anybody from telling.
func (c *conn) step(ctx context.Context, said []byte, arrived time.Time) ([]byte, error) {
	s := &c.visitor
	answer, who, err := s.login.Step(ctx, said)
	switch {
	case err == nil && who == nil:
		return answer, nil
	case err == nil && s.who != nil && s.who.Name != who.Name:
		err = users.ErrRefused // one connection, one user
	}
	s.login = nil
	result := "ok"
	switch {
	case errors.Is(err, users.ErrRefused):
		result = "refused"
		c.srv.warn("login", "refused a login", "peer", c.nc.RemoteAddr().String(), "listener", c.listener.Name, "mechanism", s.mechanism)
		c.wait(time.Until(arrived.Add(refusalAfter)))
	case err != nil:
		result = "failed"
		c.srv.warn("login failed", "nobody can log in", "listener", c.listener.Name, "err", err)
	default:
		s.who, s.until = who, time.Time{}
		c.caller.Principal = "User:" + who.Name
		if life := c.srv.lim.SessionLifetime; life > 0 {
			s.until = time.Now().Add(life)
		}
	}
	c.srv.metrics.logins.WithLabelValues(string(s.mechanism), result).Inc()
	return answer, err
}

// wait returns after some time, or when the peer hung up or is to be dismissed.
func (c *conn) wait(d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-c.gone.Done():
	case <-c.half.draining.Done():
	}
}

// mayAsk returns nil if the client may still ask for something, else why not.
func (c *conn) mayAsk(key int16) error {
	s := &c.visitor
	if s.who == nil || key == keySASLHandshake || key == keySASLAuthenticate || key == keyAPIVersions {
		return nil
	}
	if !s.until.IsZero() && time.Now().After(s.until) {
		return badFrame("session", "the client has not authenticated again within %v (kafka.session_lifetime)", c.srv.lim.SessionLifetime)
	}
	if gone, err := c.srv.users.Gone(c.gone, s.who); err == nil && gone {
		return badFrame("session", "user %s was deleted", s.who.Name)
	}
	return nil
}

// takes reports whether clients of the listener may authenticate with a mechanism.
func (l *listener) takes(m users.Mechanism) bool { return slices.Contains(l.Mechanisms, m) }
