package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/binary"
)

type person struct{ io.Reader }

func (person) attended() {}

// onTerminal runs a command for a person who gives answer, and returns its standard error.
func (s *shell) onTerminal(answer string, args ...string) (stderr string, code int) {
	attended := *s
	attended.stdin = person{strings.NewReader(answer)}
	_, stderr, code = attended.run(args...)
	return stderr, code
}

// unconfirmed is what a command does without --yes.
type unconfirmed int

const (
	refuses  unconfirmed = iota // asks on a terminal, and otherwise exits with 2
	warns                       // asks on a terminal, and otherwise proceeds
	previews                    // is a dry run
	proceeds                    // has no --yes
)

// removal is a command line that removes something from the node of removable.
type removal struct {
	line   string
	plain  unconfirmed // without a terminal, this is the behavior of release 0.5.0
	dryRun string      // a part of the output with --dry-run
	setup  string      // command lines, separated by semicolons
	noop   bool        // the node has nothing for it to change
}

const dropA = `policy activate c key-prefix --config {"prefixes":["a"]}`

// keepOrders gives orders a policy, without which retention.ms would delete its records.
const keepOrders = `policy activate orders tiered-age --config {"expire_ms":9000000000000} --yes;` +
	`topic config orders --set retention.ms=1d --yes`

var removals = []removal{
	{line: "topic delete orders", dryRun: "orders/0: offsets [0,4)"},
	{line: "topic trim orders/0 --to 2", plain: previews, dryRun: "nothing was deleted"},
	{line: "topic purge orders", plain: previews, dryRun: "nothing was deleted"},
	{line: "topic erase c --key-prefix a", dryRun: "2 records"},
	{line: "topic config orders --set retention.ms=1d", dryRun: "offsets [0,4)"},
	{line: "topic config orders --set cleanup.policy=compact", plain: warns, dryRun: "4 records without a key"},
	{line: "topic compact c --now", plain: proceeds, dryRun: "2 records kept, 1 superseded"},
	{line: "topic retain orders", plain: proceeds, dryRun: "retention expires none", noop: true},
	{line: "topic reopen orders --accept-loss", plain: proceeds, dryRun: "nothing was changed", noop: true},
	{line: "transaction abort open", plain: proceeds, dryRun: "writes to orders-1"},
	{line: "trash empty c", plain: previews, dryRun: "nothing was deleted", setup: "topic trim c --to 2 --yes"},
	{line: "sweep --all", dryRun: "objects", noop: true},
	{line: "group reset-offsets billing --to earliest", plain: previews, dryRun: "orders/0 4 0"},
	{line: "group delete-offsets billing --topic orders", dryRun: "committed offsets"},
	{line: "group delete billing", dryRun: "committed offsets"},
	{line: "user delete ana", dryRun: "locked out", setup: "user create ana --password-file PASSWORD"},
	{line: "acl delete --topic c", dryRun: "User:ana", setup: "acl create --principal ana --producer --topic c"},
	{line: "cluster raise-level 4", dryRun: "locks out", noop: true},
	{line: dropA, dryRun: "1 dropped by the policy"},
	{line: "policy activate c --rules RULES --max-percent 100", dryRun: "1 dropped by the policy"},
	{line: "policy activate orders tiered-age", plain: warns, dryRun: "offsets [0,4)"},
	{line: "policy deactivate orders --kind retention", dryRun: "offsets [0,4)", setup: keepOrders},
	{line: "policy deactivate c", plain: warns, dryRun: "1 superseded record", setup: dropA + " --yes"},
	{
		line: "policy rollback c --kind compaction", plain: warns, dryRun: "1 record that the policy drops",
		setup: dropA + " --yes; policy deactivate c --yes",
	},
	{line: "policy apply POLICIES", dryRun: "offsets [0,4)"},
}

// testedElsewhere has the commands that can remove something, but need more than one healthy node.
var testedElsewhere = []string{
	"import", "rebuild", "recover", "topic elect", "topic resume-deletion", "topic switch",
}

// removable returns a node that is ready for r, and the arguments of r.
func removable(t *testing.T, r removal) (*shell, []string) {
	t.Helper()
	s := manualCompaction(t, "1")
	s.produceValues("a=1", "a=2", "b=1")
	switch noun, _, _ := strings.Cut(r.line, " "); noun {
	case "group":
		s.consumer().Close()
	case "transaction":
		s.beginTransaction("open")
	}
	files := strings.NewReplacer(
		"PASSWORD", tempFile(t, "password", "a long password"),
		"RULES", tempFile(t, "r.yaml", `- drop: key == "a"`),
		"POLICIES", tempFile(t, "p.yaml", "topics: [{name: orders, retention: {module: tiered-age}}]"),
	)
	for line := range strings.SplitSeq(r.setup, ";") {
		if line != "" {
			s.must(strings.Fields(files.Replace(line))...)
		}
	}
	return s, strings.Fields(files.Replace(r.line))
}

func (s *shell) beginTransaction(id string) {
	s.t.Helper()
	node, err := client.New(s.admin, nil).Cluster(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(node.Kafka...), kgo.TransactionalID(id),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(cl.Close)
	if err := cl.BeginTransaction(); err != nil {
		s.t.Fatal(err)
	}
	if err := cl.ProduceSync(s.t.Context(), &kgo.Record{Topic: "orders", Partition: 1}).FirstErr(); err != nil {
		s.t.Fatal(err)
	}
}

// state describes everything that one of the removals changes.
func (s *shell) state() string {
	var all strings.Builder
	for _, line := range []string{
		"topic consume orders", "topic consume c", "topic config orders", "topic config c", "topic erase c --status",
		"group describe billing", "user list", "acl list", "transaction list",
	} {
		out, _, code := s.run(strings.Fields(line)...)
		fmt.Fprintln(&all, line, code, out)
	}
	trash, _, _ := s.run("trash", "list")
	fmt.Fprintln(&all, strings.Contains(trash, "nothing is in the trash"))
	return all.String()
}

func TestEveryCommandThatCanRemoveHasADryRun(t *testing.T) {
	covered := slices.Clone(testedElsewhere)
	for _, r := range removals {
		c, _, _ := root().Find(strings.Fields(r.line))
		covered = append(covered, strings.TrimPrefix(c.CommandPath(), "strandline "))
	}
	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		name := strings.TrimPrefix(c.CommandPath(), "strandline ")
		has := func(flag string) bool { return c.Flags().Lookup(flag) != nil }
		switch listed := slices.Contains(covered, name); {
		case listed && !has("dry-run"):
			t.Errorf("%s lacks --dry-run", name)
		case !listed && has("yes") && !strings.HasPrefix(name, "bench "): // a benchmark only adds or evicts records
			t.Errorf("%s has --yes, so add it to removals", name)
		}
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	visit(root())
}

func TestCommandsConfirmInOneWay(t *testing.T) {
	for _, r := range removals {
		t.Run(r.line, func(t *testing.T) {
			t.Parallel()
			s, args := removable(t, r)
			before := s.state()
			check := func(how string, code, wantCode int, changes bool) {
				t.Helper()
				if changed := s.state() != before; code != wantCode || changed != (changes && !r.noop) {
					t.Fatalf("%s: the exit status is %d, want %d; the node has changed: %t", how, code, wantCode, changed)
				}
			}
			with := func(flags ...string) []string { return slices.Concat(args, flags) }
			c, _, _ := root().Find(args)

			s.expect(0, strings.Join(with("--dry-run"), " "), r.dryRun)
			dryRun := with("--dry-run")
			if r.plain != proceeds {
				dryRun = append(dryRun, "--yes")
			}
			_, code := s.onTerminal("yes", dryRun...)
			check("dry run", code, 0, false)
			if c.Flags().Lookup("json") != nil && !json.Valid([]byte(s.must(with("--dry-run", "--json")...))) {
				t.Error("the dry run does not print JSON")
			}

			asks := r.plain == refuses || r.plain == warns
			if asks {
				shown, code := s.onTerminal("no", args...)
				wantMatches(t, shown, `\[y/N\]`)
				check("declined", code, 2, false)
			}

			_, _, code = s.run(args...)
			check("in a script", code, r.plain.exitCode(), r.plain == warns || r.plain == proceeds)

			switch r.plain {
			case refuses:
				_, code = s.onTerminal("yes", args...)
				check("accepted", code, 0, true)
			case previews:
				_, _, code = s.run(with("--yes")...)
				check("with --yes", code, 0, true)
			case warns, proceeds: // the script has made the change
			}
		})
	}
}

func TestDryRunsOfRecoveriesNameWhatIsAtStake(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("a dry run sent %s %s", r.Method, r.URL)
		}
		if r.URL.Path == "/v1/topics/new/unclean-elections" {
			_ = json.NewEncoder(w).Encode(client.UncleanElections{Partitions: []client.UncleanElection{{
				Partition: 1, Leader: 1, LogEnd: 11, Discarded: []client.DiscardedOffsets{{Node: 2, Count: 40}},
				Unknown: []int32{3}, Older: []int32{2}, BucketEnd: 20,
			}}})
			return
		}
		topic := client.TopicDetail{
			Name: "t", Partitions: 2,
			Detail: []client.Partition{
				{State: "online", Unreadable: "[3,5)"}, {Index: 1, State: "offline", Reason: "no leader"},
			},
		}
		if name := path.Base(r.URL.Path); name == "t" || name == "new" {
			topic.Name = name
			topic.Assignments = []client.Assignment{
				{Leader: 2, Replicas: []int32{1, 2}},
				{Partition: 1, Leader: -1, Replicas: []int32{3, 1}, InSync: []int32{3}},
			}
		}
		_ = json.NewEncoder(w).Encode(topic)
	}))
	defer server.Close()
	s := &shell{t: t, admin: server.Listener.Addr().String()}
	s.expect(0, "topic reopen t --accept-loss --dry-run", "[3,5) of t/0 would be discarded", "t/1 is offline: no leader")
	s.expect(0, "topic reopen t/0 --accept-loss --dry-run", "t/0 that are not in sync: 1,2", "would delete them")
	s.expect(0, "topic elect t --dry-run", "t/0: its first replica would lead")
	s.expect(0, "topic elect t --unclean --dry-run", "changed t/1: it has no leader", "only these nodes have: 3")
	for _, command := range []string{"topic elect new --unclean", "topic reopen new --accept-loss"} {
		s.expect(0, command+" --dry-run", "new/1: node 1 would lead, with a log that ends at offset 11",
			"continue with the bucket's log, which ends at offset 20",
			"node 2 would discard its last 40 offsets", "exist only on node 3", "no leader epochs: 2")
	}
	s.expect(1, "topic elect t/2 --dry-run", "does not exist")
	s.expect(1, "topic elect standalone --dry-run", "needs a cluster")
}

func (u unconfirmed) exitCode() int {
	if u == refuses {
		return 2
	}
	return 0
}

func TestReleasedCommandsHaveTheSameExitCodes(t *testing.T) {
	released := binary.Release(t, "0.5.0")
	for _, r := range removals {
		t.Run(r.line, func(t *testing.T) {
			t.Parallel()
			s, args := removable(t, r)
			cmd := exec.CommandContext(t.Context(), released, append(args, "--admin", s.admin)...)
			out, err := cmd.CombinedOutput()
			if cmd.ProcessState.ExitCode() != r.plain.exitCode() {
				t.Errorf("want the exit status %d, got %v:\n%s", r.plain.exitCode(), err, out)
			}
		})
	}
}
