package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
)

// DescribeAcls: v1-3. The response groups ACLs by resource pattern.
//
//   - v2: flexible
//   - v3: user resources
func (s *Server) describeACLs(c *call) response {
	req, _ := c.req.(*kmsg.DescribeACLsRequest)
	resp := kmsg.NewPtrDescribeACLsResponse()
	resp.Version, resp.Resources = req.Version, []kmsg.DescribeACLsResponseResource{}
	if resp.ErrorCode, resp.ErrorMessage = c.authorizeACLs(); resp.ErrorCode != codeNone {
		return response{resp: resp, code: resp.ErrorCode}
	}
	acls, err := s.authorizer.ListACLs(c.gone, access.Filter{
		Resource: access.ResourceType(req.ResourceType), Type: access.PatternType(req.ResourcePatternType), Name: req.ResourceName,
		Principal: req.Principal, Host: req.Host, Operation: access.Operation(req.Operation), Permission: access.Permission(req.PermissionType),
	})
	resp.ErrorCode, resp.ErrorMessage = codeOf(err), detail(err)
	positions := map[access.Pattern]int{}
	for _, a := range acls {
		if _, ok := positions[a.Pattern]; !ok {
			positions[a.Pattern] = len(resp.Resources)
			resp.Resources = append(resp.Resources, kmsg.DescribeACLsResponseResource{
				ResourceType: kmsg.ACLResourceType(a.Resource), ResourcePatternType: kmsg.ACLResourcePatternType(a.Type), ResourceName: a.Name,
			})
		}
		r := &resp.Resources[positions[a.Pattern]]
		r.ACLs = append(r.ACLs, kmsg.DescribeACLsResponseResourceACL{
			Principal: a.Principal, Host: a.Host, Operation: kmsg.ACLOperation(a.Operation), PermissionType: kmsg.ACLPermissionType(a.Permission),
		})
	}
	return response{resp: resp, code: resp.ErrorCode}
}

// authorizeACLs authorizes a request to one of the three ACL APIs.
func (c *call) authorizeACLs() (code int16, msg *string) {
	if !c.conn.srv.authorizer.ACLsEnabled() {
		return codeSecurityDisabled, new("ACLs are disabled; set acls.enable on every node.")
	}
	return c.authorizeCluster(), nil
}
