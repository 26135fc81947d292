package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/quota"
	"github.com/strandline-io/strandline/tiers"
)

// The entity types of Kafka's quotas. No quota of type ip can be stored.
const (
	entityUser     = "user"
	entityClientID = "client-id"
	entityIP       = "ip"
)

// DescribeClientQuotas: v0-1 (KIP-546). An entity must match every component of the filter. With a strict
// filter, it must have no other parts.
//
//   - v1: flexible
func (s *Server) describeClientQuotas(c *call) response {
	req, _ := c.req.(*kmsg.DescribeClientQuotasRequest)
	resp := kmsg.NewPtrDescribeClientQuotasResponse()
	resp.Version, resp.Entries = c.version, []kmsg.DescribeClientQuotasResponseEntry{}
	if resp.ErrorCode = c.authorizeCluster(); resp.ErrorCode != codeNone {
		return response{resp: resp, code: resp.ErrorCode}
	}
	ctx, cancel := context.WithTimeout(c.ctx, minAdminTimeout)
	defer cancel()
	var all []quota.Quota
	err := checkQuotaFilter(req.Components)
	if err == nil {
		all, err = s.quotas.List(ctx)
	}
	resp.ErrorCode, resp.ErrorMessage = codeOf(err), detail(err)
	for _, q := range all {
		entry := kmsg.DescribeClientQuotasResponseEntry{Entity: entityParts(q.Entity)}
		if !matchesQuotaFilter(req, entry.Entity) {
			continue
		}
		for _, kind := range quota.Kinds() {
			if limit, ok := q.Limits[kind]; ok {
				value := kmsg.DescribeClientQuotasResponseEntryValue{Key: string(kind), Value: limit}
				entry.Values = append(entry.Values, value)
			}
		}
		resp.Entries = append(resp.Entries, entry)
	}
	return response{resp: resp, code: resp.ErrorCode}
}

func checkQuotaFilter(components []kmsg.DescribeClientQuotasRequestComponent) error {
	const op = "describe quotas"
	seen := map[string]bool{}
	for _, c := range components {
		switch t := c.EntityType; {
		case t == "" || seen[t]:
			return tiers.E(tiers.InvalidRequest, op, "", "the entity type %q is empty or repeated", t)
		case t != entityUser && t != entityClientID && t != entityIP:
			return tiers.E(tiers.UnsupportedVersion, op, "", "unknown entity type %q: use user or client-id", t)
		case c.MatchType < kmsg.QuotasMatchTypeExact || c.MatchType > kmsg.QuotasMatchTypeAny:
			return tiers.E(tiers.InvalidRequest, op, "", "unknown match type %d", c.MatchType)
		case (c.MatchType == kmsg.QuotasMatchTypeExact) != (c.Match != nil):
			return tiers.E(tiers.InvalidRequest, op, "", "an exact match needs a name, and other matches take none")
		}
		seen[c.EntityType] = true
	}
	if seen[entityIP] && len(seen) > 1 {
		return tiers.E(tiers.InvalidRequest, op, "", "the entity type ip cannot be combined with another")
	}
	return nil
}

type entityPart = kmsg.DescribeClientQuotasResponseEntryEntity

// entityParts converts an entity to Kafka's form, in which a default has a null name.
func entityParts(e quota.Entity) (parts []entityPart) {
	if e.HasUser() {
		parts = append(parts, entityPart{Type: entityUser, Name: orNil(e.User)})
	}
	if e.HasClientID() {
		parts = append(parts, entityPart{Type: entityClientID, Name: orNil(e.ClientID)})
	}
	return parts
}

func matchesQuotaFilter(req *kmsg.DescribeClientQuotasRequest, parts []entityPart) bool {
	for _, c := range req.Components {
		matches := func(p entityPart) bool {
			sameName := (p.Name == nil) == (c.Match == nil) && orEmpty(p.Name) == orEmpty(c.Match)
			return p.Type == c.EntityType && (sameName || c.MatchType == kmsg.QuotasMatchTypeAny)
		}
		if !slices.ContainsFunc(parts, matches) {
			return false
		}
	}
	return !req.Strict || len(parts) == len(req.Components)
}
