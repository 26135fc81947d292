package kafka

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/users"
)

// SaslAuthenticate: v0-2.
//
//   - v1: session lifetime, before whose end the client must reauthenticate (KIP-368)
//   - v2: flexible
//
// SASL_AUTHENTICATION_FAILED (58) is delayed, and is identical for all invalid passwords. Clients
// treat it as fatal, so if the credentials could not be checked, the connection is closed instead
// and the client reconnects. Without a preceding SaslHandshake, the error is ILLEGAL_SASL_STATE
// (34).
func (*Server) saslAuthenticate(c *call) response {
	req, _ := c.req.(*kmsg.SASLAuthenticateRequest)
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	resp.Version = req.Version
	resp.SASLAuthBytes = []byte{}
	reject := func(code int16, why string) response {
		resp.ErrorCode, resp.ErrorMessage = code, &why
		return response{resp: resp, code: code, last: true}
	}
	if c.conn.authState.login == nil {
		return reject(codeIllegalSASLState, "SaslHandshake must precede SaslAuthenticate")
	}
	payload, err := c.conn.step(c.gone, req.SASLAuthBytes, c.arrived)
	switch {
	case errors.Is(err, users.ErrRefused):
		return reject(codeAuthenticationFailed, err.Error())
	case err != nil:
		return response{hangUp: true, code: codeOf(err)}
	}
	resp.SASLAuthBytes = payload
	if at := &c.conn.authState; at.login == nil && !at.until.IsZero() {
		resp.SessionLifetimeMillis = max(time.Until(at.until).Round(time.Millisecond).Milliseconds(), 1) // 0 means no limit
	}
	return response{resp: resp}
}
