package main

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

// consumer is a member of the group billing that has read and committed everything.
func (s *shell) consumer() *kgo.Client {
	s.t.Helper()
	node, err := client.New(s.admin, nil).Cluster(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(node.Kafka...), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit(), kgo.ClientID("the-client"))
	if err != nil {
		s.t.Fatal(err)
	}
	for n := 0; n < 4; {
		fs := cl.PollFetches(s.t.Context())
		if err := fs.Err(); err != nil {
			s.t.Fatal(err)
		}
		n += fs.NumRecords()
	}
	if err := cl.CommitUncommittedOffsets(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
	return cl
}

func (s *shell) committed() int64 {
	s.t.Helper()
	g, err := client.New(s.admin, nil).Group(s.t.Context(), "billing")
	if err != nil || len(g.Offsets) == 0 {
		s.t.Fatalf("%+v, %v", g, err)
	}
	return g.Offsets[0].Committed
}

// TestGroupCommands checks the commands on a group with members and on an empty one.
func TestGroupCommands(t *testing.T) {
	s := newShell(t)
	cl := s.consumer()
	if out := s.must("group", "list"); !strings.Contains(out, "billing") || !strings.Contains(out, "Stable") {
		t.Errorf("list: %s", out)
	}
	out := s.must("group", "describe", "billing")
	for _, want := range []string{"generation 1", "cooperative-sticky", "the-client", "127.0.0.1", "orders/0 orders/1", "orders/0   4          0          4    0", "orders/1   -          0          0    -    -"} {
		if !strings.Contains(out, want) {
			t.Errorf("describe does not contain %q:\n%s", want, out)
		}
	}
	for what, args := range map[string][]string{
		"reset":          {"reset-offsets", "billing", "--to", "earliest", "--yes"},
		"delete":         {"delete", "billing", "--yes"},
		"delete offsets": {"delete-offsets", "billing", "--topic", "orders", "--yes"},
	} {
		if _, errs, code := s.run(append([]string{"group"}, args...)...); code != 1 || !strings.Contains(errs, "stop them first") {
			t.Errorf("%s of a live group: %d %s", what, code, errs)
		}
	}
	cl.Close()

	if out := s.must("group", "reset-offsets", "billing", "--shift-by", "-1"); !strings.Contains(out, "dry run") || !strings.Contains(out, "orders/0   4    3") || s.committed() != 4 {
		t.Errorf("dry run: %s", out)
	}
	for _, c := range []struct {
		args []string
		want int64
	}{
		{[]string{"--shift-by", "-1"}, 3},
		{[]string{"--to", "earliest"}, 0},
		{[]string{"--to", "latest", "--topic", "orders"}, 4},
		{[]string{"--to", "1", "--topic", "orders/0"}, 1},
		{[]string{"--since", "1970-01-01T00:15:00Z"}, 2},
	} {
		s.must(append([]string{"group", "reset-offsets", "billing", "--yes"}, c.args...)...)
		if got := s.committed(); got != c.want {
			t.Errorf("%v: at %d, want %d", c.args, got, c.want)
		}
	}
	s.must("group", "delete-offsets", "billing", "--topic", "orders/1", "--yes")
	s.must("group", "delete", "billing", "--yes")
	if out := s.must("group", "list"); strings.Contains(out, "billing") {
		t.Errorf("deleted, and listed: %s", out)
	}
	if _, errs, code := s.run("group", "describe", "billing"); code != 1 || !strings.Contains(errs, "neither members nor offsets") {
		t.Errorf("describe what is gone: %d %s", code, errs)
	}
}

func TestGroupCommandsRequireConfirmation(t *testing.T) {
	s := newShell(t)
	for _, c := range []struct{ args, wantText string }{
		{"delete billing", "pass --yes"},
		{"delete-offsets billing --topic orders", "pass --yes"},
		{"delete-offsets billing --yes", "specify --topic"},
		{"reset-offsets billing", "exactly one of"},
		{"reset-offsets billing --to 1 --shift-by 2", "exactly one of"},
		{"reset-offsets billing --to yesterday", "give earliest, latest or an offset"},
		{"reset-offsets billing --since yesterday", `--since "yesterday" is not a time`},
		{"reset-offsets", "the group ID is missing"},
	} {
		if _, errs, code := s.run(append([]string{"group"}, strings.Fields(c.args)...)...); code != 2 || !strings.Contains(errs, c.wantText) {
			t.Errorf("%s: %d %s", c.args, code, errs)
		}
	}
	for _, c := range []struct{ args, wantText string }{
		{"reset-offsets billing --to 1", "the group has no offsets"},
		{"reset-offsets billing --to 1 --topic nowhere", "no such topic"},
		{"reset-offsets billing --to 1 --topic orders/9", "partition count is 2"},
		{"reset-offsets billing --to 1 --topic orders/x", "write TOPIC"},
	} {
		if _, errs, code := s.run(append([]string{"group"}, strings.Fields(c.args)...)...); code != 1 || !strings.Contains(errs, c.wantText) {
			t.Errorf("%s: %d %s", c.args, code, errs)
		}
	}
}
