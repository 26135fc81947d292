package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/gateway/internal/format"
)

// CreateAcls: v1-3. The valid ACLs of a request are stored together, and are in the bucket before
// the response. Creating an existing ACL succeeds.
//
//   - v2: flexible
//   - v3: user resources
func (s *Server) createACLs(c *call) response {
	req, _ := c.req.(*kmsg.CreateACLsRequest)
	resp := kmsg.NewPtrCreateACLsResponse()
	resp.Version, resp.Results = req.Version, make([]kmsg.CreateACLsResponseResult, len(req.Creations))
	code, msg := c.authorizeACLs()
	ctx, cancel := context.WithTimeout(c.ctx, maxAdminTimeout)
	defer cancel()
	var valid []access.ACL
	for i, creation := range req.Creations {
		r := &resp.Results[i]
		if code != codeNone {
			r.ErrorCode, r.ErrorMessage = code, msg
		} else if err := s.admitACL(ctx, aclOf(creation)); err != nil {
			r.ErrorCode, r.ErrorMessage = codeOf(err), detail(err)
		} else {
			valid = append(valid, aclOf(creation))
		}
	}
	var err error
	if len(valid) > 0 {
		err = s.authorizer.CreateACLs(ctx, valid...)
	}
	for i, creation := range req.Creations {
		r := &resp.Results[i]
		if r.ErrorCode == codeNone {
			r.ErrorCode, r.ErrorMessage = codeOf(err), detail(err)
		}
		code = firstError(code, r.ErrorCode)
		c.auditACL(aclOf(creation), r.ErrorCode)
	}
	return response{resp: resp, code: code}
}

// admitACL validates an ACL. A CIDR block raises the format level, because 0.2.0 would ignore it.
func (s *Server) admitACL(ctx context.Context, a access.ACL) error {
	if err := a.Check(); err != nil || !a.HasSubnet() {
		return err
	}
	return s.dir.RequireLevel(ctx, format.KafkaValues)
}

func aclOf(c kmsg.CreateACLsRequestCreation) access.ACL {
	return access.ACL{
		Resource: access.ResourceType(c.ResourceType), Type: access.PatternType(c.ResourcePatternType), Name: c.ResourceName,
		Principal: c.Principal, Host: c.Host, Operation: access.Operation(c.Operation), Permission: access.Permission(c.PermissionType),
	}
}

func (c *call) auditACL(a access.ACL, code int16) {
	c.audit(a.Resource, a.Name, code, "acl_pattern", kmsg.ACLResourcePatternType(a.Type).String(), "acl_principal", a.Principal, "acl_host", a.Host,
		"acl_operation", kmsg.ACLOperation(a.Operation).String(), "acl_permission", kmsg.ACLPermissionType(a.Permission).String())
}
