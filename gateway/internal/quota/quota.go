package quota

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/strandline-io/strandline/tiers"
)

// Kind is a rate that can be limited. Its value is the key in Kafka's APIs.
type Kind string

// The kinds. Kafka has all but BucketRead.
const (
	Produce    Kind = "producer_byte_rate"       // bytes per second
	Fetch      Kind = "consumer_byte_rate"       // bytes per second
	Request    Kind = "request_percentage"       // percent of one core
	Mutation   Kind = "controller_mutation_rate" // partitions created or deleted per second
	BucketRead Kind = "bucket_read_byte_rate"    // bytes per second
)

// Kinds returns all kinds.
func Kinds() []Kind { return []Kind{Produce, Fetch, Request, Mutation, BucketRead} }

func (k Kind) countsBytes() bool { return k == Produce || k == Fetch || k == BucketRead }

// Entity selects the clients of a quota. It has a user part, a client ID part or both. Each part is
// either a name or the default, which stands for every name that has no quota of its own.
type Entity struct {
	User            string `json:"user,omitempty"`
	DefaultUser     bool   `json:"default_user,omitempty"`
	ClientID        string `json:"client_id,omitempty"`
	DefaultClientID bool   `json:"default_client_id,omitempty"`
}

// HasUser reports whether e has a user part.
func (e Entity) HasUser() bool { return e.User != "" || e.DefaultUser }

// HasClientID reports whether e has a client ID part.
func (e Entity) HasClientID() bool { return e.ClientID != "" || e.DefaultClientID }

func (e Entity) String() string {
	var parts []string
	if e.HasUser() {
		parts = append(parts, "user="+cmp.Or(e.User, "<default>"))
	}
	if e.HasClientID() {
		parts = append(parts, "client-id="+cmp.Or(e.ClientID, "<default>"))
	}
	return strings.Join(parts, ",")
}

// Quota holds the limits of one entity. It has at least one.
type Quota struct {
	Entity
	Limits map[Kind]float64 `json:"limits"`
}

// Change sets limits of an entity, and removes those that are nil.
type Change struct {
	Entity
	Limits map[Kind]*float64
}

// Limits on the stored quotas.
const (
	maxEntities  = 10_000
	maxNameBytes = 512
)

func invalid(format string, args ...any) error {
	return tiers.E(tiers.InvalidRequest, "change quota", "", format, args...)
}

// Valid returns an InvalidRequest error if c cannot be applied.
func (c Change) Valid() error {
	switch {
	case !c.HasUser() && !c.HasClientID():
		return invalid("name a user, a client ID or the default of either")
	case c.User != "" && c.DefaultUser, c.ClientID != "" && c.DefaultClientID:
		return invalid("give a name or the default, not both")
	case max(len(c.User), len(c.ClientID)) > maxNameBytes, !utf8.ValidString(c.User), !utf8.ValidString(c.ClientID):
		return invalid("a user or client ID must be UTF-8 of at most %d bytes", maxNameBytes)
	}
	for _, kind := range slices.Sorted(maps.Keys(c.Limits)) {
		switch limit := c.Limits[kind]; {
		case limit == nil: // Kafka ignores the removal of an unknown key
		case !slices.Contains(Kinds(), kind):
			return invalid("unknown quota %q: use one of %s", kind, strings.Trim(fmt.Sprint(Kinds()), "[]"))
		case !(*limit > 0) || math.IsInf(*limit, 0):
			return invalid("%s must be a number greater than 0; remove the quota to end the limit", kind)
		case kind.countsBytes() && (*limit != math.Trunc(*limit) || *limit > math.MaxInt64):
			return invalid("%s must be a whole number of bytes that fits in 64 bits", kind)
		}
	}
	return nil
}

func (c Change) setsLimit() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(c.Limits)), func(limit *float64) bool { return limit != nil })
}

// table holds the limits of every entity.
type table map[Entity]map[Kind]float64

func (t table) apply(c Change) {
	limits := map[Kind]float64{}
	maps.Copy(limits, t[c.Entity])
	for kind, limit := range c.Limits {
		if limit == nil {
			delete(limits, kind)
		} else {
			limits[kind] = *limit
		}
	}
	t[c.Entity] = limits
	if len(limits) == 0 {
		delete(t, c.Entity)
	}
}

// list returns the quotas in the order of their precedence, and then by name.
func (t table) list() []Quota {
	out := make([]Quota, 0, len(t))
	for entity, limits := range t {
		out = append(out, Quota{entity, maps.Clone(limits)})
	}
	part := func(name string, isDefault bool) int {
		return slices.Index([]bool{name != "", isDefault, true}, true)
	}
	rank := func(e Entity) int { return 3*part(e.User, e.DefaultUser) + part(e.ClientID, e.DefaultClientID) }
	slices.SortFunc(out, func(a, b Quota) int {
		return cmp.Or(rank(a.Entity)-rank(b.Entity), cmp.Compare(a.User, b.User), cmp.Compare(a.ClientID, b.ClientID))
	})
	return out
}

// Client identifies the sender of a request.
type Client struct{ User, ID string }

// ClientOf returns the client with a principal such as User:ana or Token:ci.
func ClientOf(principal, id string) Client {
	_, name, _ := strings.Cut(principal, ":")
	return Client{name, id}
}

// entities returns the entities that can apply to c, in Kafka's order of precedence.
func (c Client) entities() [8]Entity {
	return [...]Entity{
		{User: c.User, ClientID: c.ID},
		{User: c.User, DefaultClientID: true},
		{User: c.User},
		{DefaultUser: true, ClientID: c.ID},
		{DefaultUser: true, DefaultClientID: true},
		{DefaultUser: true},
		{ClientID: c.ID},
		{DefaultClientID: true},
	}
}

// limit is the quota that applies to a client.
type limit struct {
	kind   Kind
	entity Entity
	rate   float64
	owner  Client // the clients that share the account; a part that the entity lacks is empty
}

// find returns the limit of the first entity that has one of this kind.
func (t table) find(c Client, kind Kind) (limit, bool) {
	for i, e := range c.entities() {
		if c.ID == "" && i%3 == 0 { // these name the client ID, and would pass for entities without one
			continue
		}
		rate, ok := t[e][kind]
		if !ok {
			continue
		}
		if !e.HasUser() {
			c.User = ""
		}
		if !e.HasClientID() {
			c.ID = ""
		}
		return limit{kind, e, rate, c}, true
	}
	return limit{}, false
}
