package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
)

func (s *shell) acls(filter string) (out []string) {
	s.t.Helper()
	var acls []client.ACL
	parse(s.t, s.must(strings.Fields("acl list --json "+filter)...), &acls)
	for _, a := range acls {
		out = append(out, strings.Join([]string{a.Principal, a.Host, a.Permission, a.Operation, a.ResourceType, a.PatternType, a.Name}, " "))
	}
	return out
}

func TestACLCommands(t *testing.T) {
	s := newShell(t)
	create := strings.Fields("acl create --principal ana --consumer --topic orders --group a//b")
	if _, errs, code := s.run(create...); code != 0 || !strings.Contains(errs, "no effect until acls.enable") {
		t.Errorf("%d: %s", code, errs)
	}
	s.must(create...)
	s.must(strings.Fields("acl create --principal * --deny --host 10.0.0.0/8 --operation AlterConfigs --prefixed --topic o")...)
	for filter, want := range map[string]string{
		"--principal User:ana --topic orders": "User:ana * allow describe topic literal orders,User:ana * allow read topic literal orders",
		"--group a//b":                        "User:ana * allow read group literal a//b",
		"--operation ALTER_CONFIGS --deny":    "User:* 10.0.0.0/8 deny alter-configs topic prefixed o",
		"--cluster":                           "",
	} {
		if got := strings.Join(s.acls(filter), ","); got != want {
			t.Errorf("%s: got %q, want %q", filter, got, want)
		}
	}
	s.rejected(2, "--yes", "acl", "delete", "--principal", "ana")
	s.rejected(2, "select the ACLs", "acl", "delete", "--yes")
	s.rejected(1, "no ACL matches", "acl", "delete", "--principal", "bo", "--yes")
	s.rejected(2, "no operation applies to group", "acl", "create", "--principal", "ana", "--producer", "--group", "g")
	s.rejected(2, "repeat --topic", "acl", "create", "--principal", "ana", "--consumer", "--topic", "a,b")
	s.rejected(1, `unknown operation "fly"`, "acl", "create", "--principal", "ana", "--operation", "read,fly", "--cluster")
	s.rejected(1, "not an IP address", "acl", "create", "--principal", "ana", "--consumer", "--topic", "t", "--host", "db")
	s.must("acl", "delete", "--principal", "ana", "--operation", "read", "--yes")
	if got := s.acls(""); len(got) != 2 || !strings.Contains(got[0], "describe") {
		t.Errorf("after the deletion: %q", got)
	}
	s.must(strings.Fields("acl create --principal ana --deny --operation read --topic orders")...)
	s.must(strings.Fields("acl delete --principal ana --consumer --topic orders --yes")...)
	if got := s.acls("--principal ana"); len(got) != 1 || !strings.Contains(got[0], "deny") {
		t.Errorf("after the deletion of a role: %q", got)
	}
}

// The ACLs that --consumer stands for are those that a member of a group needs.
func TestConsumeJoinsAGroupWithSASL(t *testing.T) {
	s, file := &shell{t: t}, filepath.Join(t.TempDir(), "password")
	s.admin = startNode(t, func(c *gateway.Config, _ *gateway.Deps) {
		c.ACLs.Enable = true
		c.Kafka.Listen = ""
		c.Kafka.Listeners = map[string]*gateway.ListenerConfig{"users": {Listen: "127.0.0.1:0", SASL: "SCRAM-SHA-512"}}
	}).AdminAddr()
	if err := os.WriteFile(file, []byte("correct horse\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.must("user", "create", "ana", "--password-file", file)
	s.must("topic", "create", "orders")
	s.with("a").must("topic", "produce", "orders")
	consume := []string{"topic", "consume", "orders", "-g", "billing", "--sasl-user", "ana", "--sasl-password-file", file}
	s.rejected(1, "AUTHORIZATION_FAILED", consume...)
	s.must("acl", "create", "--principal", "ana", "--consumer", "--topic", "orders", "--group", "billing")
	if got := s.must(consume...); got != "a\n" {
		t.Errorf("got %q", got)
	}
}
