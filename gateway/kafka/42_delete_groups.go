package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
)

// DeleteGroups: v0-3. A group is deleted with all of its offsets. One with members fails with
// NON_EMPTY_GROUP (68).
//
//   - v2: flexible
//   - v3: error messages
func (s *Server) deleteGroups(c *call) response {
	req, _ := c.req.(*kmsg.DeleteGroupsRequest)
	resp := kmsg.NewPtrDeleteGroupsResponse()
	resp.Version = req.Version
	resp.Groups = make([]kmsg.DeleteGroupsResponseGroup, 0, len(req.Groups))
	code := codeNone
	for _, id := range req.Groups {
		rg := kmsg.NewDeleteGroupsResponseGroup()
		rg.Group = id
		if rg.ErrorCode = c.authorize(id); rg.ErrorCode == codeNone {
			err := s.groups.Delete(c.ctx, id)
			rg.ErrorCode, rg.ErrorMessage = groupCode(err), detail(err)
		}
		c.audit(access.Group, id, rg.ErrorCode)
		code = firstError(code, rg.ErrorCode)
		resp.Groups = append(resp.Groups, rg)
	}
	return response{resp: resp, code: code}
}
