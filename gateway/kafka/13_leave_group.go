package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/groups/classic"
)

// LeaveGroup: v0-5.
//
//   - v3: several members, also static ones by their instance id alone
//   - v4: flexible
//   - v5: reasons, ignored
func (s *Server) leaveGroup(c *call) response {
	req, _ := c.req.(*kmsg.LeaveGroupRequest)
	resp := kmsg.NewPtrLeaveGroupResponse()
	resp.Version = req.Version
	resp.Members = make([]kmsg.LeaveGroupResponseMember, 0, len(req.Members))
	if resp.ErrorCode = c.authorize(req.Group); resp.ErrorCode != codeNone {
		return response{resp: resp, code: resp.ErrorCode}
	}
	who := []classic.Identity{{Member: req.MemberID}}
	if req.Version >= 3 {
		who = who[:0]
		for _, m := range req.Members {
			who = append(who, identityOf(m.MemberID, m.InstanceID))
		}
	}
	errs, err := s.groups.Leave(c.ctx, req.Group, who) // even if the client has disconnected
	code := groupCode(err)
	resp.ErrorCode = code
	for i, err := range errs {
		code = firstError(code, groupCode(err))
		if req.Version < 3 {
			resp.ErrorCode = code
			break
		}
		rm := kmsg.NewLeaveGroupResponseMember()
		rm.MemberID, rm.InstanceID, rm.ErrorCode = who[i].Member, orNil(who[i].Instance), groupCode(err)
		resp.Members = append(resp.Members, rm)
	}
	return response{resp: resp, code: code}
}
