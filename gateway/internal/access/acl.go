package access

import (
	"net/netip"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/strandline-io/strandline/tiers"
)

// The enumerations use the numbers of the Kafka protocol, on the wire and in storage.
type (
	// ResourceType is the kind of resource that an ACL applies to.
	ResourceType int8
	// PatternType selects how an ACL's name is compared with resource names.
	PatternType int8
	// Operation is an action on a resource.
	Operation int8
	// Permission is the effect of an ACL.
	Permission int8
)

// Any matches every value of an enumeration in a Filter.
const Any = 1

// Resource types. ACLs for the last two are stored but have no effect.
const (
	Topic ResourceType = iota + 2
	Group
	Cluster
	TransactionalID
	DelegationToken
	User
)

// Pattern types. Match is valid only in a Filter, and selects all ACLs that apply to a name.
const (
	Match PatternType = iota + 2
	Literal
	Prefixed
)

// Operations.
const (
	All Operation = iota + 2
	Read
	Write
	Create
	Delete
	Alter
	Describe
	ClusterAction
	DescribeConfigs
	AlterConfigs
	IdempotentWrite
	CreateTokens
	DescribeTokens
	TwoPhaseCommit
)

// Permissions.
const (
	Deny Permission = iota + 2
	Allow
)

// ClusterName is the name of the only resource of type Cluster.
const ClusterName = "kafka-cluster"

const (
	wildcard  = "*"
	maxString = 1<<15 - 1 // older protocol versions cannot return longer strings
)

// Pattern selects resources.
type Pattern struct {
	Resource ResourceType `json:"resource_type"`
	Type     PatternType  `json:"pattern_type"`
	Name     string       `json:"name"`
}

// ACL allows or denies an operation to a principal that connects from a host.
type ACL struct {
	Pattern
	Principal  string     `json:"principal"`
	Host       string     `json:"host"`
	Operation  Operation  `json:"operation"`
	Permission Permission `json:"permission"`
}

// Check returns an error of kind InvalidRequest if a cannot be stored.
func (a ACL) Check() error {
	var cause string
	switch {
	case a.Resource < Topic || a.Resource > User:
		cause = "invalid resource type"
	case a.Type != Literal && a.Type != Prefixed:
		cause = "the pattern type must be LITERAL or PREFIXED"
	case a.Operation < All || a.Operation > TwoPhaseCommit:
		cause = "invalid operation"
	case a.Permission != Allow && a.Permission != Deny:
		cause = "the permission must be ALLOW or DENY"
	case a.Name == "":
		cause = "the resource name is empty"
	case a.Resource == Cluster && a.Name != ClusterName:
		cause = "the cluster resource must be named " + ClusterName
	case !strings.Contains(a.Principal, ":"):
		cause = "the principal must have the form User:NAME"
	case a.Host == "":
		cause = "the host is empty: use * for every host"
	case a.HasSubnet() && !subnet(a.Host).IsValid():
		cause = "the host is not a valid CIDR block, such as 10.0.0.0/8 or 2001:db8::/32"
	case slices.ContainsFunc([]string{a.Name, a.Principal, a.Host}, func(s string) bool { return len(s) > maxString || !utf8.ValidString(s) }):
		cause = "name, principal and host must be UTF-8 and shorter than 32 KiB"
	default:
		return nil
	}
	return tiers.E(tiers.InvalidRequest, "create ACL", "", "%s", cause)
}

// appliesTo reports whether a decides an operation of the caller on a resource that it covers.
// Only Allow implies other operations.
func (a ACL) appliesTo(c Caller, op Operation) bool {
	switch {
	case a.Principal != c.Principal && a.Principal != "User:*", a.Host != wildcard && !coversHost(a.Host, c.Host):
		return false
	case a.Operation == op || a.Operation == All:
		return true
	case a.Permission == Allow && op == Describe:
		return slices.Contains([]Operation{Read, Write, Delete, Alter}, a.Operation)
	}
	return a.Permission == Allow && op == DescribeConfigs && a.Operation == AlterConfigs
}

// HasSubnet reports whether the host is meant as a CIDR block.
func (a ACL) HasSubnet() bool { return strings.Contains(a.Host, "/") }

// subnet parses a CIDR block, or returns an invalid prefix. An IPv4-mapped block becomes the IPv4
// block, because callers' addresses are unmapped too.
func subnet(host string) netip.Prefix {
	p, _ := netip.ParsePrefix(host)
	if p.Addr().Is4In6() {
		return netip.PrefixFrom(p.Addr().Unmap(), p.Bits()-96)
	}
	return p
}

// coversHost reports whether an ACL's address or CIDR block includes the caller's address. It
// compares by value, because Java and Go format IPv6 differently.
func coversHost(pattern, caller string) bool {
	addr, err := netip.ParseAddr(caller)
	if err != nil {
		return false
	}
	addr = addr.Unmap().WithZone("")
	if strings.Contains(pattern, "/") {
		return subnet(pattern).Contains(addr)
	}
	only, err := netip.ParseAddr(pattern)
	return err == nil && only.Unmap().WithZone("") == addr
}

// Filter selects ACLs. A nil string matches every value.
type Filter struct {
	Resource              ResourceType
	Type                  PatternType
	Name, Principal, Host *string
	Operation             Operation
	Permission            Permission
}

// Check returns an error of kind InvalidRequest if f contains an unknown enumeration value.
func (f Filter) Check() error {
	if f.Resource < Any || f.Resource > User || f.Type < Any || f.Type > Prefixed ||
		f.Operation < Any || f.Operation > TwoPhaseCommit || f.Permission < Any || f.Permission > Allow {
		return tiers.E(tiers.InvalidRequest, "filter ACLs", "", "unknown resource type, pattern type, operation or permission")
	}
	return nil
}

// Matches reports whether f selects a.
func (f Filter) Matches(a ACL) bool {
	switch {
	case !anyOr(f.Resource, a.Resource), !anyOr(f.Operation, a.Operation), !anyOr(f.Permission, a.Permission),
		!nilOr(f.Principal, a.Principal), !nilOr(f.Host, a.Host):
		return false
	case f.Type != Match:
		return anyOr(f.Type, a.Type) && nilOr(f.Name, a.Name)
	case a.Type == Prefixed:
		return f.Name == nil || strings.HasPrefix(*f.Name, a.Name)
	}
	return a.Name == wildcard || nilOr(f.Name, a.Name)
}

func anyOr[T ~int8](filter, v T) bool { return filter == Any || filter == v }

func nilOr(filter *string, v string) bool { return filter == nil || *filter == v }
