package kafka

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/users"
)

// SaslAuthenticate: v0-2.
//
//   - v1: for how long the client is known; it authenticates again before that is over
//     (KIP-368)
//   - v2: flexible
//
// SASL_AUTHENTICATION_FAILED (58) is the same for everybody whom nobody knows, and comes
// late. Clients take it as final, so a login that nobody could check is no such answer:
// the connection ends, and they come back. ILLEGAL_SASL_STATE (34) is for one without a
// SaslHandshake.
func (s *Server) saslAuthenticate(c *call) response {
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
	said, err := c.conn.step(c.gone, req.SASLAuthBytes, c.arrived)
	switch {
	case errors.Is(err, users.ErrRefused):
		return reject(codeAuthenticationFailed, err.Error())
	case err != nil:
		return response{hangUp: true, code: codeOf(err)}
	}
	resp.SASLAuthBytes = said
	if c.conn.authState.login == nil {
		resp.SessionLifetimeMillis = s.lim.SessionLifetime.Milliseconds()
	}
	return response{resp: resp}
}
