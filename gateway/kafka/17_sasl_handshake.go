package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/users"
)

// SaslHandshake: v0-1.
//
// v0 is advertised because librdkafka otherwise concludes that SASL is not supported.
//
//   - v0: tokens without a Kafka header follow, until the client is authenticated
//   - v1: tokens are sent in SaslAuthenticate
//
// The error is ILLEGAL_SASL_STATE (34) on a listener without SASL, during a login, and for an
// authenticated client whose session does not expire (KIP-368). UNSUPPORTED_SASL_MECHANISM (33)
// lists the enabled mechanisms. Both errors close the connection.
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
	case len(resp.SupportedMechanisms) == 0, at.login != nil, again && (at.until.IsZero() || req.Version == 0):
		resp.ErrorCode = codeIllegalSASLState
	case !c.conn.listener.takes(requested), again && requested != at.mechanism:
		resp.ErrorCode = codeUnsupportedMechanism
	default:
		at.mechanism, at.login, at.raw = requested, s.beginLogin(requested), req.Version == 0
	}
	return response{resp: resp, code: resp.ErrorCode, last: resp.ErrorCode != codeNone}
}
