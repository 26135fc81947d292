package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/users"
)

// SaslHandshake: v0-1, and v0 is advertised for a reason: without it librdkafka says
// that SASL is not supported (T2).
//
//   - v0: what follows are tokens without a Kafka header, until the client is known
//   - v1: tokens are in SaslAuthenticate
//
// ILLEGAL_SASL_STATE (34) is for a listener that asks for nothing, for a second one in
// the middle of a login, and for a client that is known, unless its session ends at some
// time (KIP-368). UNSUPPORTED_SASL_MECHANISM (33) comes with what there is. After either
// the connection is closed.
func (s *Server) saslHandshake(c *call) response {
	req, _ := c.req.(*kmsg.SASLHandshakeRequest)
	resp := kmsg.NewPtrSASLHandshakeResponse()
	resp.Version = req.Version
	resp.SupportedMechanisms = []string{}
	for _, m := range c.conn.listener.Mechanisms {
		resp.SupportedMechanisms = append(resp.SupportedMechanisms, string(m))
	}
	at, requested := &c.conn.authState, users.Mechanism(req.Mechanism)
	again := at.who != nil
	switch {
	case len(resp.SupportedMechanisms) == 0, at.login != nil, again && (s.lim.SessionLifetime == 0 || req.Version == 0):
		resp.ErrorCode = codeIllegalSASLState
	case !c.conn.listener.takes(requested), again && requested != at.mechanism:
		resp.ErrorCode = codeUnsupportedMechanism
	default:
		at.mechanism, at.login, at.raw = requested, s.users.Begin(requested), req.Version == 0
	}
	return response{resp: resp, code: resp.ErrorCode, last: resp.ErrorCode != codeNone}
}
