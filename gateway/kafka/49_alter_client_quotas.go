package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/gateway/internal/quota"
	"github.com/strandline-io/strandline/tiers"
)

// AlterClientQuotas: v0-1 (KIP-546). The valid entries of a request are stored together, and are in the
// bucket before the response. Every occurrence of a duplicate entity fails with INVALID_REQUEST.
//
//   - v1: flexible
func (s *Server) alterClientQuotas(c *call) response {
	req, _ := c.req.(*kmsg.AlterClientQuotasRequest)
	resp := kmsg.NewPtrAlterClientQuotasResponse()
	resp.Version, resp.Entries = req.Version, make([]kmsg.AlterClientQuotasResponseEntry, len(req.Entries))
	denied := c.authorizeCluster()
	changes, errs := make([]quota.Change, len(req.Entries)), make([]error, len(req.Entries))
	times := map[quota.Entity]int{}
	for i, entry := range req.Entries {
		changes[i], errs[i] = quotaChange(entry)
		times[changes[i].Entity]++
	}
	var valid []quota.Change
	for i, change := range changes {
		if errs[i] == nil && times[change.Entity] > 1 {
			errs[i] = invalidQuota("the request names this entity twice")
		}
		if errs[i] == nil && denied == codeNone {
			valid = append(valid, change)
		}
	}
	ctx, cancel := context.WithTimeout(c.ctx, maxAdminTimeout)
	defer cancel()
	var stored error
	if len(valid) > 0 {
		stored = s.quotas.Alter(ctx, req.ValidateOnly, valid...)
	}
	code := denied
	for i, entry := range req.Entries {
		r := &resp.Entries[i]
		for _, part := range entry.Entity {
			r.Entity = append(r.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: part.Type, Name: part.Name})
		}
		switch {
		case denied != codeNone:
			r.ErrorCode = denied
		case errs[i] != nil:
			r.ErrorCode, r.ErrorMessage = codeOf(errs[i]), detail(errs[i])
		default:
			r.ErrorCode, r.ErrorMessage = codeOf(stored), detail(stored)
		}
		code = firstError(code, r.ErrorCode)
		if !req.ValidateOnly {
			c.auditQuota(changes[i], r.ErrorCode)
		}
	}
	return response{resp: resp, code: code}
}

func (c *call) auditQuota(change quota.Change, code int16) {
	limits := map[quota.Kind]string{}
	for kind, limit := range change.Limits {
		limits[kind] = "removed"
		if limit != nil {
			limits[kind] = fmt.Sprint(*limit)
		}
	}
	c.audit(access.Cluster, access.ClusterName, code, "entity", change.String(), "changes", limits)
}

func invalidQuota(format string, args ...any) error {
	return tiers.E(tiers.InvalidRequest, "change quota", "", format, args...)
}

func quotaChange(entry kmsg.AlterClientQuotasRequestEntry) (quota.Change, error) {
	var e quota.Entity
	for _, part := range entry.Entity {
		switch {
		case part.Name != nil && *part.Name == "":
			return quota.Change{}, invalidQuota("the name of the %s is empty; a default has a null name", part.Type)
		case part.Type == entityUser && !e.HasUser():
			e.User, e.DefaultUser = orEmpty(part.Name), part.Name == nil
		case part.Type == entityClientID && !e.HasClientID():
			e.ClientID, e.DefaultClientID = orEmpty(part.Name), part.Name == nil
		case part.Type == entityIP:
			return quota.Change{}, invalidQuota("quotas for IP addresses are not supported; see kafka.max_connections_per_ip")
		default:
			return quota.Change{}, invalidQuota("the entity type %q is unknown or repeated", part.Type)
		}
	}
	change := quota.Change{Entity: e, Limits: map[quota.Kind]*float64{}}
	for _, op := range entry.Ops {
		kind := quota.Kind(op.Key)
		if _, twice := change.Limits[kind]; twice {
			return change, invalidQuota("%s is changed twice", kind)
		}
		change.Limits[kind] = nil
		if !op.Remove {
			change.Limits[kind] = &op.Value
		}
	}
	return change, change.Valid()
}
