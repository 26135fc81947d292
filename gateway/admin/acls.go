package admin

import (
	"cmp"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
)

// aclRoutes also work while ACLs are not enforced, so that an operator can prepare them.
func (s *Server) aclRoutes() []route {
	return []route{
		{"GET /v1/acls", scopeRead, s.listACLs, "List ACLs", nil, returns(client.ACLStatus{})},
		{"POST /v1/acls", scopeAdmin, s.createACLs, "Create ACLs", client.ACLList{}, returns(client.ACLList{})},
		{"POST /v1/acls/delete", scopeAdmin, s.deleteACLs, "Delete ACLs", client.ACLList{}, returns(client.ACLList{})},
	}
}

func (s *Server) listACLs(w http.ResponseWriter, r *http.Request) error {
	all := access.Filter{Resource: access.Any, Type: access.Any, Operation: access.Any, Permission: access.Any}
	acls, err := s.o.Authorizer.ListACLs(r.Context(), all)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, client.ACLStatus{Enforced: s.o.Authorizer.ACLsEnabled(), ACLs: namedACLs(acls)})
}

func (s *Server) createACLs(w http.ResponseWriter, r *http.Request) error {
	acls, err := readACLs(r)
	if err != nil {
		return err
	}
	for _, a := range acls {
		if err := a.Check(); err != nil {
			return err
		}
		if _, err := netip.ParseAddr(a.Host); err != nil && a.Host != "*" && !a.HasSubnet() { // it would never apply
			return tiers.E(tiers.InvalidRequest, "create ACL", "", "host %q is not an IP address, a CIDR block or *", a.Host)
		}
	}
	if slices.ContainsFunc(acls, access.ACL.HasSubnet) {
		if err := s.o.Broker.Format().Require(r.Context(), format.KafkaValues); err != nil {
			return err
		}
	}
	if err := s.o.Authorizer.CreateACLs(r.Context(), acls...); err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, client.ACLList{ACLs: namedACLs(acls)})
}

func (s *Server) deleteACLs(w http.ResponseWriter, r *http.Request) error {
	acls, err := readACLs(r)
	if err != nil {
		return err
	}
	filters := make([]access.Filter, len(acls))
	for i, a := range acls {
		filters[i] = access.Filter{
			Resource: a.Resource, Type: a.Type, Name: &a.Name, Principal: &a.Principal, Host: &a.Host,
			Operation: a.Operation, Permission: a.Permission,
		}
	}
	deleted, err := s.o.Authorizer.DeleteACLs(r.Context(), filters...)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, client.ACLList{ACLs: namedACLs(deleted)})
}

// enumeration names the consecutive values of an ACL's field.
type enumeration[T ~int8] struct {
	field string
	first T
	names string
}

func resourceTypes() enumeration[access.ResourceType] {
	const names = "topic group cluster transactional-id delegation-token user"
	return enumeration[access.ResourceType]{"resource type", access.Topic, names}
}

func patternTypes() enumeration[access.PatternType] {
	return enumeration[access.PatternType]{"pattern type", access.Literal, "literal prefixed"}
}

func operations() enumeration[access.Operation] {
	const names = "all read write create delete alter describe cluster-action describe-configs alter-configs " +
		"idempotent-write create-tokens describe-tokens two-phase-commit"
	return enumeration[access.Operation]{"operation", access.All, names}
}

func permissions() enumeration[access.Permission] {
	return enumeration[access.Permission]{"permission", access.Deny, "deny allow"}
}

func (e enumeration[T]) name(v T) string { return strings.Fields(e.names)[v-e.first] }

func (e enumeration[T]) parse(name string, v *T) error {
	plain, names := strings.NewReplacer("-", "", "_", ""), strings.Fields(e.names)
	i := slices.IndexFunc(names, func(n string) bool { return strings.EqualFold(plain.Replace(n), plain.Replace(name)) })
	if i < 0 {
		return tiers.E(tiers.InvalidRequest, "read ACL", "", "unknown %s %q: use %s", e.field, name, strings.Join(names, ", "))
	}
	*v = e.first + T(i)
	return nil
}

func readACLs(r *http.Request) ([]access.ACL, error) {
	var in client.ACLList
	if err := readJSON(r, &in, false); err != nil {
		return nil, err
	}
	if len(in.ACLs) == 0 {
		return nil, tiers.E(tiers.InvalidRequest, "read ACL", "", "acls must list at least one ACL")
	}
	out := make([]access.ACL, len(in.ACLs))
	for i, named := range in.ACLs {
		a := &out[i]
		a.Name, a.Principal, a.Host = named.Name, named.Principal, cmp.Or(named.Host, "*")
		if err := cmp.Or(
			resourceTypes().parse(named.ResourceType, &a.Resource),
			patternTypes().parse(cmp.Or(named.PatternType, "literal"), &a.Type),
			operations().parse(named.Operation, &a.Operation),
			permissions().parse(cmp.Or(named.Permission, "allow"), &a.Permission),
		); err != nil {
			return nil, err
		}
		if a.Resource == access.Cluster {
			a.Name = cmp.Or(a.Name, access.ClusterName)
		}
	}
	return out, nil
}

func namedACLs(acls []access.ACL) []client.ACL {
	out := make([]client.ACL, len(acls))
	for i, a := range acls {
		out[i] = client.ACL{
			ResourceType: resourceTypes().name(a.Resource), PatternType: patternTypes().name(a.Type), Name: a.Name,
			Principal: a.Principal, Host: a.Host,
			Operation: operations().name(a.Operation), Permission: permissions().name(a.Permission),
		}
	}
	return out
}
