package kafka

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
)

// ListGroups: v0-5. Groups that only have offsets are listed without a protocol type.
//
//   - v3: flexible
//   - v4: states, and a filter by them (KIP-518)
//   - v5: types, and a filter by them (KIP-848): "consumer" are those with members that
//     use that protocol, all others are "classic"
func (s *Server) listGroups(c *call) response {
	req, _ := c.req.(*kmsg.ListGroupsRequest)
	resp := kmsg.NewPtrListGroupsResponse()
	resp.Version = req.Version
	resp.Groups = []kmsg.ListGroupsResponseGroup{}
	gs, err := s.groups.List(c.gone)
	resp.ErrorCode = groupCode(err)
	all := c.allowedByCluster(access.Describe)
	for _, g := range gs {
		if !all && !c.allowed(c.needs, g.ID) {
			continue
		}
		rg := kmsg.NewListGroupsResponseGroup()
		rg.Group, rg.ProtocolType, rg.GroupState, rg.GroupType = g.ID, g.ProtocolType, g.State, g.Type
		if wants(req.StatesFilter, rg.GroupState) && wants(req.TypesFilter, rg.GroupType) {
			resp.Groups = append(resp.Groups, rg)
		}
	}
	return response{resp: resp, code: resp.ErrorCode}
}

// wants reports whether a value passes a filter.
func wants(filter []string, word string) bool {
	return len(filter) == 0 || slices.ContainsFunc(filter, func(f string) bool { return strings.EqualFold(f, word) })
}
