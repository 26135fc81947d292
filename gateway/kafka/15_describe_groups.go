package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/tiers"
)

// DescribeGroups: v0-6.
//
//   - v3: authorized operations
//   - v4: static members
//   - v5: flexible
//   - v6: GROUP_ID_NOT_FOUND (69) for a group that does not exist; earlier versions report it as
//     Dead, without an error (KIP-1043)
func (s *Server) describeGroups(c *call) response {
	req, _ := c.req.(*kmsg.DescribeGroupsRequest)
	resp := kmsg.NewPtrDescribeGroupsResponse()
	resp.Version = req.Version
	resp.Groups = make([]kmsg.DescribeGroupsResponseGroup, 0, len(req.Groups))
	code := codeNone
	for _, id := range distinct(req.Groups, itself) {
		g := s.describeGroup(c, id, req.Version)
		if req.IncludeAuthorizedOperations && g.ErrorCode != codeGroupAuthorization {
			g.AuthorizedOperations = c.operations(access.Group, id)
		}
		code = firstError(code, g.ErrorCode)
		resp.Groups = append(resp.Groups, g)
	}
	return response{resp: resp, code: code}
}

// allGroupOperations are the bits of Read, Delete, Describe, DescribeConfigs and
// AlterConfigs.
const allGroupOperations = 1<<3 | 1<<6 | 1<<8 | 1<<10 | 1<<11

func (s *Server) describeGroup(c *call, id string, version int16) kmsg.DescribeGroupsResponseGroup {
	g := kmsg.NewDescribeGroupsResponseGroup()
	g.Group, g.Members = id, []kmsg.DescribeGroupsResponseGroupMember{}
	if g.ErrorCode = c.authorize(id); g.ErrorCode != codeNone {
		return g
	}
	d, err := s.groups.Describe(c.gone, id)
	if err != nil {
		g.ErrorCode, g.ErrorMessage = groupCode(err), detail(err)
		if tiers.KindOf(err) == tiers.GroupNotFound {
			if g.State = "Dead"; version < 6 {
				g.ErrorCode = codeNone
			}
		}
		return g
	}
	g.State, g.ProtocolType, g.Protocol = d.State.String(), d.ProtocolType, d.Protocol
	for _, m := range d.Members {
		rm := kmsg.NewDescribeGroupsResponseGroupMember()
		rm.MemberID, rm.InstanceID, rm.ClientID, rm.ClientHost = m.Member, orNil(m.Instance), m.ClientID, m.Host
		rm.ProtocolMetadata, rm.MemberAssignment = orNone(m.Metadata), orNone(m.Assignment)
		g.Members = append(g.Members, rm)
	}
	return g
}
