package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/plugins/builtin"
	wait "github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
	"github.com/strandline-io/strandline/wasm"
)

// readOnlyNode answers every GET with body, and fails the test on any other request.
func readOnlyNode(t *testing.T, body any) *shell {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("a dry run sent %s %s", r.Method, r.URL)
		}
		_ = json.NewEncoder(w).Encode(body)
	}))
	t.Cleanup(server.Close)
	return &shell{t: t, admin: server.Listener.Addr().String()}
}

// moduleCopy writes a built-in policy to a file as NAME@1. Other metrics give it another digest.
func moduleCopy(t *testing.T, policy string, metrics ...string) string {
	t.Helper()
	module, err := builtin.Module(policy)
	if err != nil {
		t.Fatal(err)
	}
	found, err := wasm.Inspect(module)
	if err != nil {
		t.Fatal(err)
	}
	m := found.Manifest
	m.Name, m.Version, m.Metrics = "my-"+policy, "1", append(m.Metrics, metrics...)
	if module, err = wasm.SetManifest(module, m); err != nil {
		t.Fatal(err)
	}
	return tempFile(t, "policy.wasm", string(module))
}

func TestDryRunsFailAsTheirActions(t *testing.T) {
	t.Parallel()
	s := manualCompaction(t, "1")
	s.produceValues("a=1", "a=2", "b=1")
	defer s.consumer().Close()
	s.must("topic", "config", "orders", "--set", "strandline.legal.hold=true")
	s.must("policy", "push", moduleCopy(t, "tiered-age", "first"))
	namesake := moduleCopy(t, "tiered-age", "second")
	policies := tempFile(t, "p.yaml", "topics: [{name: orders, retention: {module: '"+namesake+"'}}]")
	dropAll := tempFile(t, "all.yaml", "- drop: key != ''")
	same := func(code int, line, confirmation, cause string) {
		t.Run(strings.ReplaceAll(line, filepath.Dir(t.TempDir()), ""), func(t *testing.T) {
			s := *s
			s.t = t
			s.expect(code, line+" --dry-run", cause)
			s.expect(code, line+confirmation)
			if code != 1 || confirmation == "" {
				return
			}
			refusal := func(flags string) string {
				_, errs, _ := s.run(strings.Fields(line + flags)...)
				lines := strings.Split(strings.TrimSpace(errs), "\n")
				return lines[len(lines)-1]
			}
			// "policy apply" begins the error with the step that has failed.
			_, want, _ := strings.Cut(refusal(" --dry-run"), ": ")
			if got := refusal(confirmation); want == "" || !strings.HasSuffix(got, want) {
				t.Errorf("the dry run was refused with %q, and the action with %q", want, got)
			}
		})
	}
	for line, cause := range map[string]string{
		"topic delete orders":                           "legal hold",
		"group delete nosuch":                           "nosuch",
		"group delete billing":                          "has members",
		"group delete-offsets nosuch --topic orders":    "nosuch",
		"group delete-offsets billing --topic nosuch":   "nosuch",
		"group delete-offsets billing --topic c/7":      "does not exist",
		"group delete-offsets billing --topic c/x":      "c/x",
		"group delete-offsets billing --topic orders/0": "stop them first",
		"user delete nosuch":                            "nosuch",
		"cluster raise-level 99":                        "99",
		"cluster raise-level 1":                         "cannot be lowered",
		"policy activate orders " + namesake:            "my-tiered-age@1",
		"policy apply " + policies:                      "my-tiered-age@1",
	} {
		same(1, line, " --yes", cause)
	}
	same(0, "group delete-offsets billing --topic c", " --yes", "nothing was changed")
	same(2, "policy activate c --rules "+dropAll, " --yes", "--max-percent 100")

	s.must("topic", "config", "c", "--yes", "--set", rulesSetting+"=- drop: key != ''")
	same(1, "topic compact c --now", "", "would fail")
	same(1, "topic compact c", "", "would fail")
}

func TestDryRunOfAnAbortFailsForACommittingTransaction(t *testing.T) {
	t.Parallel()
	s := readOnlyNode(t, client.Transaction{ID: "t", State: "PrepareCommit"})
	s.expect(1, "transaction abort t --dry-run", "PrepareCommit")
}

func TestDryRunOfApplyStoresNothing(t *testing.T) {
	t.Parallel()
	s := manualCompaction(t, "1")
	s.produceValues("a=1", "a=2", "b=1")
	stored := func() string { return s.must("policy", "list") + s.must("policy", "dataset", "list") + s.state() }
	before := stored()
	apply := "policy apply " + tempFile(t, "p.yaml", `
datasets:
  gone: {file: '`+tempFile(t, "gone.txt", "a\n")+`'}
topics:
  - name: c
    compaction: {module: '`+moduleCopy(t, "key-prefix")+`', config: {prefixes: [a]}}
    retention: {module: '`+moduleCopy(t, "tiered-age")+`'}
    settings: {cleanup.policy: 'compact,delete', strandline.compaction.policy.max.percent: 100}
  - name: orders
    rules: '`+tempFile(t, "r.yaml", "- drop: listed(key)")+`'
    compaction: {dataset: gone}
    settings: {retention.ms: 1d, strandline.compaction.policy.uncompacted: true}`)
	counts := []string{
		"c/0: 1 superseded record, 1 record that the policy drops", "orders/0: all records at offsets [0,4)",
	}
	s.expect(0, apply+" --dry-run", append(counts, "nothing was changed")...)
	if after := stored(); after != before {
		t.Errorf("the dry run changed\n%s\nto\n%s", before, after)
	}
	s.expect(0, apply+" --dry-run", "the compaction policy of orders is not previewed", "a new version of gone")
	s.expect(0, apply+" --yes", counts...)
}

func TestDryRunOfCompactShowsThePassThatWouldRun(t *testing.T) {
	t.Parallel()
	for policy, dropped := range map[string]string{
		"":                                       "",
		`key-prefix --config {"prefixes":["z"]}`: ", 1 dropped by the policy",
		"--rules " + tempFile(t, "r.yaml", "- drop: key == 'z'"): ", 1 dropped by the policy",
	} {
		s := manualCompaction(t, "1")
		if policy != "" {
			s.expect(0, "policy activate c --yes "+policy)
		}
		same := func(line, counts string) {
			t.Helper()
			s.expect(0, line+" --dry-run", counts)
			s.expect(0, line, counts)
		}
		s.produceValues("a=1", "a=2", "b=1", "z=1")
		same("topic compact c", "0 records kept, 0 superseded")
		s.must("topic", "roll", "c")
		s.must("topic", "copy", "c")
		s.produceValues("b=2")
		same("topic compact c", "records kept, 1 superseded"+dropped)
		s.produceValues("c=1")
		same("topic compact c --now", "records kept, 1 superseded")
	}
}

func TestDryRunsOfSwitchOverridesNameTheOffsetsAtStake(t *testing.T) {
	t.Parallel()
	s, hold := newShell(t), make(chan struct{})
	s.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: remote.TopicsPrefix, Sticky: true, Hold: hold})
	defer close(hold)
	s.must("topic", "switch", "orders")
	phases := func() (out [2]string) {
		status := decode[client.SwitchStatus](t, s.must("topic", "switch", "orders", "--status", "--json"))
		for i, p := range status.Partitions {
			out[i] = fmt.Sprint(p.Phase, " at ", p.Seal)
		}
		return out
	}
	stuck := [2]string{"phase-1 at 4", "phase-2 at 0"}
	wait.Success(t, "the switch", func() error {
		if got := phases(); got != stuck {
			return fmt.Errorf("the partitions are in %q", got)
		}
		return nil
	})
	const dryRun = "topic switch orders --dry-run "
	s.expect(0, dryRun+"--reseal 3 --partition 0 --accept-loss", "offsets [3,4) of orders/0", "nothing was changed")
	s.expect(0, dryRun+"--force-phase2 --partition 0 --accept-loss", "offsets [2,4)", "nothing was changed")
	s.expect(0, dryRun+"--force-phase2 --partition 0 --accept-loss --json", `"effect"`)
	s.expect(1, dryRun+"--reseal 3 --partition 0", "offsets [3,4)", "--accept-loss")
	s.expect(1, dryRun+"--force-phase2 --partition 0", "[2,4)", "--accept-loss")
	s.expect(1, dryRun+"--reseal 4 --partition 0 --accept-loss", "below the current seal")
	s.expect(1, dryRun+"--force-phase2 --partition 1", "only from phase 1")
	s.expect(1, dryRun+"--force-phase2 --partition 2", "does not exist")
	s.must("topic", "config", "orders", "--set", "strandline.legal.hold=true")
	s.expect(1, dryRun+"--force-phase2 --partition 0 --accept-loss", "legal hold")
	if got := phases(); got != stuck {
		t.Errorf("after the dry runs, the partitions are in %q", got)
	}
	s.must("topic", "config", "orders", "--set", "strandline.legal.hold=false")
	s.expect(0, "topic switch orders --force-phase2 --partition 0 --accept-loss", "[2,4), except for the records that")

	s, _ = removable(t, removal{line: "transaction"})
	before := s.state()
	s.expect(0, "topic switch orders --dry-run --abort-transactions", "transaction of open", "the switch aborts it")
	if s.state() != before {
		t.Error("the dry run aborted the transaction")
	}
}
