package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// Heartbeat: v0-4. REBALANCE_IN_PROGRESS (27) makes the member rejoin.
//
//   - v3: static members
//   - v4: flexible
func (s *Server) heartbeat(c *call) response {
	req, _ := c.req.(*kmsg.HeartbeatRequest)
	resp := kmsg.NewPtrHeartbeatResponse()
	resp.Version = req.Version
	if resp.ErrorCode = c.authorize(req.Group); resp.ErrorCode != codeNone {
		return response{resp: resp, code: resp.ErrorCode}
	}
	resp.ErrorCode = groupCode(s.groups.Heartbeat(c.gone, req.Group, identityOf(req.MemberID, req.InstanceID), req.Generation))
	return response{resp: resp, code: resp.ErrorCode}
}
