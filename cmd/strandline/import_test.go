package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/testenv/certs"
	"github.com/strandline-io/strandline/tiers/batch"
)

func TestImportOfAnIncompleteDirectoryNeedsConfirmation(t *testing.T) {
	s, dir := newShell(t), t.TempDir()
	records, err := batch.Builder{ProducerID: -1}.Build([]batch.Record{{
		Offset: 3000, Timestamp: 1,
		Value: []byte("kept"),
	}})
	if err == nil {
		err = os.Mkdir(filepath.Join(dir, "old-1"), 0o700)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "old-1", "00000000000000003000.log"), records, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args, want string
		code       int
	}{
		{"old", "exactly one of --from and --log-dir", 2},
		{"old --follow --log-dir DIR", "needs a running cluster", 2},
		{"old --follow --wait --from 127.0.0.1:1", "give one of them", 2},
		{"old --adopt-settings --from 127.0.0.1:1", "needs --log-dir", 2},
		{"old --group g --skip-group * --log-dir DIR", "--skip-group does not cover", 2},
		{"old --from PLAINTEXT://127.0.0.1:1", "without a protocol", 2},
		{"old,new --log-dir DIR", "with spaces", 2},
		{"new --log-dir DIR", "no partition of topic new", 1},
		{"old --dry-run --log-dir DIR", "old/1: offsets [3000,3001)", 0},
		{"old --log-dir DIR", "problem: old: partitions [0] are missing", 2},
		{"old --yes --set diskless.enable=true --log-dir DIR", "switch it after", 1},
		{"--all --yes --set segment.ms=900000 --log-dir DIR", "old: create, 2 partitions", 0},
		{"old --yes --log-dir DIR", "already imported", 1},
	} {
		args := strings.Fields("import " + c.args)
		if args[len(args)-1] == "DIR" {
			args[len(args)-1] = dir
		}
		if out, errs, code := s.run(args...); code != c.code || !strings.Contains(out+errs, c.want) {
			t.Errorf("import %s: exit code %d, want %d and %q:\n%s%s", c.args, code, c.code, c.want, out, errs)
		}
	}
	if out := s.must("topic", "consume", "old", "--json"); !strings.Contains(out, `"offset":3000`) {
		t.Errorf("the topic has %s", out)
	}
}

// The source's user has only the permissions that docs/guide/migration.md lists.
func TestImportFromASourceWithTLSAndSASL(t *testing.T) {
	authority, password := certs.New(t), filepath.Join(t.TempDir(), "password")
	node := startNode(t, func(c *gateway.Config, _ *gateway.Deps) {
		l := &gateway.ListenerConfig{Listen: "127.0.0.1:0", SASL: "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"}
		l.TLS.CertFile, l.TLS.KeyFile = authority.Issue("node")
		l.TLS.ClientCAFile, l.TLS.ClientCertificates = authority.File, "required"
		c.ACLs.Enable, c.Kafka.Listen = true, ""
		c.Kafka.Listeners = map[string]*gateway.ListenerConfig{"users": l}
	})
	source := &shell{t: t, admin: node.AdminAddr()}
	target := &shell{t: t, admin: startNode(t, func(*gateway.Config, *gateway.Deps) {}).AdminAddr()}
	if err := os.WriteFile(password, []byte("correct horse\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	source.must("user", "create", "ana", "--password-file", password)
	source.must("topic", "create", "orders", "--set", "retention.ms=7200000")
	source.must(strings.Fields("acl create --principal ana --consumer --topic orders --group billing")...)
	source.with("a").must("topic", "produce", "orders")
	cert, key := authority.Issue("ana")
	login := []string{
		"--tls-ca", authority.File, "--tls-cert", cert, "--tls-key", key,
		"--sasl-user", "ana", "--sasl-password-file", password,
	}
	source.must(slices.Concat([]string{"topic", "consume", "orders", "-g", "billing"}, login)...)
	source.must("acl", "delete", "--group", "billing", "--yes")
	source.must(strings.Fields("acl create --principal ana --operation describe --group billing")...)
	command := func(more ...string) []string {
		from := []string{"import", "orders", "--quiet-period", "0s", "--from", node.KafkaAddrs()["users"]}
		return slices.Concat(from, login, more)
	}
	prints := func(want string, more ...string) {
		t.Helper()
		if out := target.must(command(more...)...); !strings.Contains(out, want) {
			t.Errorf("%q: want %q in:\n%s", more, want, out)
		}
	}

	target.rejected(1, "SASL_AUTHENTICATION_FAILED", command("--sasl-user", "bo")...)
	target.rejected(1, "unknown authority", command("--tls-ca", certs.New(t).File)...)
	prints("nothing will expire", "--dry-run", "--sasl-mechanism", "PLAIN")
	source.must(strings.Fields("acl create --principal ana --operation DescribeConfigs --topic orders")...)
	prints("retention.ms=7200000", "--dry-run", "--sasl-mechanism", "SCRAM-SHA-256")

	// Describe on the cluster lists all groups, including those whose offsets the user may not read.
	source.must(strings.Fields("acl create --principal ana --operation describe --cluster")...)
	source.must(strings.Fields("acl create --principal ana --deny --operation describe --group billing")...)
	target.rejected(1, "read group billing", command("--dry-run")...)
	prints("orders: create", "--dry-run", "--skip-group", "billing")
	source.must("acl", "delete", "--group", "billing", "--deny", "--yes")
	source.must("acl", "delete", "--cluster", "--yes")

	prints("groups: billing")
	if out := target.must("topic", "consume", "orders"); out != "a\n" {
		t.Errorf("the topic has %q", out)
	}
	target.with("b").must("topic", "produce", "orders")
	if out := target.must("topic", "consume", "orders", "-g", "billing"); out != "b\n" {
		t.Errorf("the group continued with %q", out)
	}
}
