package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
)

// DeleteAcls: v1-3. A deleted ACL is listed under every filter that selects it.
//
//   - v2: flexible
//   - v3: user resources
func (s *Server) deleteACLs(c *call) response {
	req, _ := c.req.(*kmsg.DeleteACLsRequest)
	resp := kmsg.NewPtrDeleteACLsResponse()
	resp.Version, resp.Results = req.Version, make([]kmsg.DeleteACLsResponseResult, len(req.Filters))
	filters := make([]access.Filter, len(req.Filters))
	for i, f := range req.Filters {
		filters[i] = access.Filter{
			Resource: access.ResourceType(f.ResourceType), Type: access.PatternType(f.ResourcePatternType), Name: f.ResourceName,
			Principal: f.Principal, Host: f.Host, Operation: access.Operation(f.Operation), Permission: access.Permission(f.PermissionType),
		}
	}
	var deleted []access.ACL
	code, msg := c.authorizeACLs()
	if code == codeNone {
		ctx, cancel := context.WithTimeout(c.ctx, maxAdminTimeout)
		defer cancel()
		var err error
		deleted, err = s.authorizer.DeleteACLs(ctx, filters...) // an invalid filter selects nothing
		code, msg = codeOf(err), detail(err)
	}
	for _, a := range deleted {
		c.auditACL(a, code)
	}
	if len(deleted) == 0 {
		c.audit(access.Cluster, access.ClusterName, code, "deleted", 0)
	}
	first := code
	for i, f := range filters {
		r := &resp.Results[i]
		r.ErrorCode, r.ErrorMessage, r.MatchingACLs = code, msg, []kmsg.DeleteACLsResponseResultMatchingACL{}
		if code != codeNone {
			continue
		}
		err := f.Check()
		r.ErrorCode, r.ErrorMessage = codeOf(err), detail(err)
		first = firstError(first, r.ErrorCode)
		for _, a := range deleted {
			if f.Matches(a) {
				r.MatchingACLs = append(r.MatchingACLs, kmsg.DeleteACLsResponseResultMatchingACL{
					ResourceType: kmsg.ACLResourceType(a.Resource), ResourcePatternType: kmsg.ACLResourcePatternType(a.Type), ResourceName: a.Name,
					Principal: a.Principal, Host: a.Host, Operation: kmsg.ACLOperation(a.Operation), PermissionType: kmsg.ACLPermissionType(a.Permission),
				})
			}
		}
	}
	return response{resp: resp, code: first}
}
