package access

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
)

const token = "0123456789abcdef"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, store *model.Store, node tiers.NodeID) *Authorizer {
	t.Helper()
	session, err := store.OpenSession(t.Context(), node)
	must(t, err)
	a, err := Open(t.Context(), Options{
		ACLs: true, SuperUsers: []string{"User:root"}, Documents: control.DocumentWriter{Store: store, Session: session}, Log: hclog.NewNullLogger(),
	})
	must(t, err)
	return a
}

// topicACL returns an ACL for User:ana. A name that ends in "..." is a prefix.
func topicACL(effect Permission, op Operation, name string) ACL {
	acl := ACL{Pattern{Topic, Literal, name}, "User:ana", "*", op, effect}
	if prefix, ok := strings.CutSuffix(name, "..."); ok {
		acl.Type, acl.Name = Prefixed, prefix
	}
	return acl
}

func TestDecisions(t *testing.T) {
	orders := Pattern{Topic, Literal, "orders"}
	for name, test := range map[string]struct {
		acls                  []ACL
		op                    Operation
		allowed, any, lenient bool // for "orders", for any topic, and for "orders" with AllowIfNoACL
	}{
		"no ACLs":                {nil, Read, false, false, true},
		"literal":                {[]ACL{topicACL(Allow, Read, "orders")}, Read, true, true, true},
		"literal is no prefix":   {[]ACL{topicACL(Allow, Read, "order")}, Read, false, true, true},
		"prefix equals name":     {[]ACL{topicACL(Allow, Read, "orders...")}, Read, true, true, true},
		"asterisk as prefix":     {[]ACL{topicACL(Allow, Read, "*...")}, Read, false, true, true},
		"other operation":        {[]ACL{topicACL(Allow, Read, "*")}, Write, false, false, false},
		"deny prefix":            {[]ACL{topicACL(Allow, Read, "orders"), topicACL(Deny, All, "o...")}, Read, false, false, false},
		"deny within prefix":     {[]ACL{topicACL(Allow, Read, "orders..."), topicACL(Deny, Read, "orders")}, Read, false, true, false},
		"implied Describe":       {[]ACL{topicACL(Allow, Write, "*")}, Describe, true, true, true},
		"implied for configs":    {[]ACL{topicACL(Allow, AlterConfigs, "*")}, DescribeConfigs, true, true, true},
		"Create implies nothing": {[]ACL{topicACL(Allow, Create, "*")}, Describe, false, false, false},
		"deny implies nothing":   {[]ACL{topicACL(Allow, All, "*"), topicACL(Deny, Read, "*")}, Describe, true, true, true},
		"any user, Java's IPv6":  {[]ACL{{orders, "User:*", "0:0:0:0:0:0:0:1", Read, Allow}}, Read, true, true, true},
		"other host":             {[]ACL{{orders, "User:ana", "127.0.0.1", Read, Allow}}, Read, false, false, false},
		"other user":             {[]ACL{{orders, "User:Ana", "*", Read, Allow}}, Read, false, false, false},
		"other resource type":    {[]ACL{{Pattern{Group, Literal, "*"}, "User:*", "*", All, Allow}}, Read, false, false, true},
		"deny everyone":          {[]ACL{{orders, "User:*", "*", All, Deny}}, Read, false, false, false},
	} {
		a, ana := open(t, model.New(model.Options{}), 1), Caller{Principal: "User:ana", Host: "::1"}
		must(t, a.CreateACLs(t.Context(), test.acls...))
		got := []bool{a.Allowed(Caller{Principal: "User:root"}, test.op, Topic, "orders"), a.Allowed(ana, test.op, Topic, "orders"), a.AllowedForAny(ana, test.op, Topic)}
		a.o.AllowIfNoACL = true
		got = append(got, a.Allowed(ana, test.op, Topic, "orders"))
		if want := []bool{true, test.allowed, test.any, test.lenient}; !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}

func TestFilters(t *testing.T) {
	var acls []ACL
	for _, name := range []string{"orders", "orders...", "ord...", "*", "ord", "x..."} {
		acls = append(acls, topicACL(Allow, Read, name))
	}
	a := open(t, model.New(model.Options{}), 1)
	must(t, a.CreateACLs(t.Context(), acls...))
	for kind, want := range map[PatternType][]ACL{Literal: acls[:1], Prefixed: acls[1:2], Any: acls[:2], Match: acls[:4]} {
		got, err := a.ListACLs(t.Context(), Filter{Resource: Topic, Type: kind, Name: new("orders"), Operation: Any, Permission: Any})
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("pattern type %d: %v, %v", kind, got, err)
		}
	}
}

func TestChangesReachOtherNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := model.New(model.Options{})
		one, two := open(t, store, 1), open(t, store, 2)
		go two.Run(t.Context())
		expect := func(want bool) {
			t.Helper()
			for i, a := range []*Authorizer{one, two} {
				if a.Allowed(Caller{Principal: "User:ana"}, Read, Topic, "orders") != want {
					t.Fatalf("node %d: want allowed = %v", i+1, want)
				}
				time.Sleep(time.Second)
			}
		}
		must(t, one.CreateACLs(t.Context(), topicACL(Allow, Read, "orders")))
		expect(true)
		deleted, err := one.DeleteACLs(t.Context(), Filter{Resource: Any, Type: Any, Operation: Any, Permission: Any})
		must(t, err)
		expect(false)
		must(t, one.CreateACLs(t.Context(), deleted...))
		expect(true)
		must(t, store.Close())
		expect(true) // an outage keeps the last known ACLs
	})
}

func TestTokenFileIsReloaded(t *testing.T) {
	o := Options{TokenFile: filepath.Join(t.TempDir(), "tokens"), Log: hclog.NewNullLogger()}
	bubble.Test(t, func(t *testing.T) {
		must(t, os.WriteFile(o.TokenFile, nil, 0o600))
		if _, err := Open(t.Context(), o); tiers.KindOf(err) != tiers.InvalidConfig {
			t.Fatalf("empty file: %v", err)
		}
		must(t, os.WriteFile(o.TokenFile, []byte(token), 0o600))
		a, err := Open(t.Context(), o)
		must(t, err)
		go a.Run(t.Context())
		for _, step := range []struct {
			file, header string
			want         Grant
		}{
			{token, "bearer  " + token, Grant{"Token:admin", ScopeAdmin, nil}},
			{token, "Basic " + token, Grant{Anonymous, ScopePublic, nil}},
			{
				"\ufeff# team\r\n\r" + token + "\tREAD\u00a0grafana # dashboards\r\n",
				"Bearer " + token,
				Grant{"Token:grafana", ScopeRead, nil},
			},
			{"invalid", "Bearer " + token, Grant{"Token:grafana", ScopeRead, nil}},
			{"", "Bearer " + token, Grant{Anonymous, ScopePublic, nil}},
		} {
			must(t, os.WriteFile(o.TokenFile, []byte(step.file), 0o600))
			time.Sleep(time.Second)
			synctest.Wait()
			if got := a.Authenticate(step.header); got != step.want {
				t.Errorf("file %q, header %q: %v", step.file, step.header, got)
			}
		}
	})
}

func FuzzParseTokens(f *testing.F) {
	f.Add(token + " data app")
	for _, invalid := range []string{"short", "read " + token, token + ",read", token + " public", token + " " + token, token + " read a b", token + "\n" + token + " read"} {
		if _, err := parseTokens(invalid); err == nil {
			f.Errorf("accepted %q", invalid)
		}
		f.Add(invalid)
	}
	f.Fuzz(func(t *testing.T, text string) {
		parsed, err := parseTokens(text)
		if err != nil && strings.Contains(err.Error(), token) {
			t.Errorf("the error reveals a token: %v", err)
		}
		for _, g := range parsed {
			if g.Scope < ScopeRead || g.Scope > ScopeAdmin {
				t.Errorf("grant %v", g)
			}
		}
	})
}

func FuzzDecodeACLs(f *testing.F) {
	const golden = `{"format":1,"acls":[{"resource_type":2,"pattern_type":4,"name":"a","principal":"User:ana","host":"*","operation":3,"permission":2}]}`
	if got, err := decodeACLs([]byte(golden)); !slices.Equal(got, []ACL{topicACL(Deny, Read, "a...")}) {
		f.Errorf("got %v, %v", got, err)
	}
	if _, err := decodeACLs([]byte(`{"format":2}`)); err == nil {
		f.Error("accepted a newer format")
	}
	f.Add([]byte(golden))
	f.Add([]byte(`{"format":1,"acls":[{}]}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		acls, _ := decodeACLs(body)
		for _, acl := range acls {
			must(t, acl.Check())
		}
	})
}

func TestDenyFromSubnet(t *testing.T) {
	for _, c := range []struct {
		block, caller string
		denied        bool
	}{
		{"127.0.0.0/8", "127.0.0.1", true},
		{"127.0.0.0/8", "::ffff:127.255.255.255", true},
		{"127.0.0.0/8", "128.0.0.0", false},
		{"10.1.2.3/16", "10.1.0.0", true},
		{"::ffff:10.0.0.0/104", "10.9.9.9", true},
		{"0.0.0.0/0", "::1", false},
		{"fe80::/10", "fe80::1%eth0", true},
		{"2001:db8::/32", "2001:db9::", false},
	} {
		a, deny := open(t, model.New(model.Options{}), 1), topicACL(Deny, Read, "orders")
		deny.Host = c.block
		must(t, a.CreateACLs(t.Context(), topicACL(Allow, Read, "orders"), deny))
		if a.Allowed(Caller{Principal: "User:ana", Host: c.caller}, Read, Topic, "orders") == c.denied {
			t.Errorf("%s from %s: want denied=%v", c.block, c.caller, c.denied)
		}
	}
	for _, host := range []string{"", "127.0.0.0/33", "::/129", "127.0.0.0/", "localhost/8", "::ffff:10.0.0.0/8"} {
		acl := topicACL(Deny, Read, "orders")
		if acl.Host = host; acl.Check() == nil {
			t.Errorf("the host %q is accepted", host)
		}
	}
}
