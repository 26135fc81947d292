package policies

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/internal/drive"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
	"github.com/strandline-io/strandline/wasm"
)

// moody is a policy whose settings select its behavior: wasm/testdata/moody.wat.
func moody(t testing.TB, version string) []byte {
	t.Helper()
	module, err := os.ReadFile(filepath.Join("..", "..", "wasm", "testdata", "moody.wasm"))
	if err != nil {
		t.Fatal(err)
	}
	module, err = wasm.Attach(module, plugins.Manifest{
		Name: "moody", Version: version, Kinds: []plugins.Kind{plugins.Retention}, Reasons: []string{"kept", "as configured"},
		Capabilities: []plugins.Capability{plugins.MayExpire},
	})
	if err != nil {
		t.Fatal(err)
	}
	return module
}

func push(t *testing.T, n *testenv.Node, version string) client.PolicyModule {
	t.Helper()
	m, err := n.Admin().PushPolicy(t.Context(), moody(t, version), "", false)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// does is the settings of a topic whose policy does something to all of it at once.
func does(what string) []string {
	return []string{"strandline.retention.policy", "moody", "strandline.retention.policy.config", `{"do":"` + what + `"}`, "strandline.retention.policy.max.percent", "100"}
}

// pastProbation runs the passes in which nothing expires.
func pastProbation(t *testing.T, n *testenv.Node) {
	t.Helper()
	for range 3 {
		drive.Retain(t, n)
	}
}

func policyOf(t *testing.T, n *testenv.Node) client.TopicPolicy {
	t.Helper()
	p, err := n.Admin().TopicPolicy(t.Context(), "log")
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// TestPolicyFromTheBucketToTheSegment: a module is pushed, tried on a partition without
// effect, attached by name over the wire, and decides; the cluster is rebuilt from its
// bucket and still has it, and neither a sweep nor a purge deletes the module.
func TestPolicyFromTheBucketToTheSegment(t *testing.T) {
	n := testenv.Start(t)
	m := push(t, n, "1.0.0")
	n.CreateTopic("log", 1, drive.Kept())
	times := drive.Steps(60)
	drive.WriteAt(t, n, 0, times...)
	drive.RollAndCopy(t, n)
	dry, err := n.Admin().ExplainPolicy(t.Context(), "log", 0, "moody@1.0.0", `{"do":"e"}`)
	if err != nil || len(dry) != 4 || dry[0].Action != "expire" || dry[0].Reason != "as configured" || dry[0].Rule != "" || dry[1].Rule != string(plugins.Radius) || dry[1].Because == "" {
		t.Fatalf("%+v, %v", dry, err)
	}
	drive.Alter(t, n, does("e")...)
	for range 2 { // and one that the change has begun
		drive.Agree(t, "on probation", n, 0, times)
		if p := policyOf(t, n); p.Name != "moody@1.0.0" || p.Digest != m.Digest || p.Partitions[0].State != "probation" {
			t.Errorf("%+v", p)
		}
		drive.Retain(t, n)
	}
	drive.Agree(t, "after probation", n, 0, times)
	drive.Retain(t, n)
	drive.Agree(t, "decided", n, 60, times)
	if p := policyOf(t, n); p.Partitions[0].State != "deciding" || p.Partitions[0].Expired != len(dry)-1 {
		t.Errorf("%+v", p.Partitions)
	}
	done, err := n.Admin().PolicyJournal(t.Context(), "log", 10, true)
	if err != nil || len(done) != 2 || done[0].Expired != len(dry)-1 || len(done[1].Cuts) != len(dry)-1 || done[0].Replay != "same" || done[0].Policy != "moody@1.0.0" {
		t.Errorf("journal: %+v, %v", done, err)
	}
	if _, err := n.Admin().Sweep(t.Context(), false, true); err != nil {
		t.Fatal(err)
	}
	rebuilt := n.Rebuild()
	if p := policyOf(t, rebuilt); p.Name != "moody@1.0.0" || p.Partitions[0].State != "probation" {
		t.Errorf("after a rebuild: %+v", p)
	}
	all, err := rebuilt.Admin().Policies(t.Context())
	all = slices.DeleteFunc(all, func(m client.PolicyModule) bool { return m.PushedAt == nil })
	if err != nil || len(all) != 1 || all[0].Digest != m.Digest || !slices.Equal(all[0].Topics, []string{"log"}) {
		t.Errorf("%+v, %v", all, err)
	}
	drive.Retain(t, rebuilt)
	drive.Agree(t, "at the end", rebuilt, 60, times)
}

// TestPolicyBeforeItIsPushed: a module file is evaluated on a live partition, and decides as it
// does after a push. Nothing is written to the bucket, and the topic is unchanged.
func TestPolicyBeforeItIsPushed(t *testing.T) {
	n := testenv.Start(t)
	n.CreateTopic("log", 1, drive.Kept())
	times := drive.Steps(60)
	drive.WriteAt(t, n, 0, times...)
	drive.RollAndCopy(t, n)
	settings := `{"do":"e"}`
	lent, err := n.Admin().ExplainModule(t.Context(), "log", 0, moody(t, "1"), "", settings)
	if err != nil || len(lent) != 4 || lent[0].Action != "expire" || lent[1].Rule != string(plugins.Radius) {
		t.Fatalf("%+v, %v", lent, err)
	}
	if keys := n.Bucket.Keys("policies/"); len(keys) > 0 || policyOf(t, n).Digest != "" {
		t.Errorf("the bucket has %v, the topic %+v", keys, policyOf(t, n))
	}
	drive.Agree(t, "after the dry run", n, 0, times)
	m := push(t, n, "1")
	pushed, err := n.Admin().ExplainPolicy(t.Context(), "log", 0, m.Digest, settings)
	if err != nil || !slices.Equal(pushed, lent) {
		t.Errorf("%v, %+v, want %+v", err, pushed, lent)
	}
}

// TestPoliciesThatARebuildNeeds: a topic's active policy and its rollback target are available
// after a rebuild from the bucket. Unused policies can be deleted.
func TestPoliciesThatARebuildNeeds(t *testing.T) {
	n := testenv.Start(t)
	n.CreateTopic("log", 1, drive.Kept())
	for _, version := range []string{"1", "2", "3"} {
		push(t, n, version)
		drive.Alter(t, n, "strandline.retention.policy", "moody@"+version)
	}
	for version, rejected := range map[string]bool{"1": false, "2": true, "3": true} {
		if err := n.Admin().DeletePolicy(t.Context(), "moody@"+version); (err != nil) != rejected || rejected && !strings.Contains(err.Error(), "log ") {
			t.Errorf("%s: %v", version, err)
		}
	}
	n = n.Rebuild()
	if p, err := n.Admin().RollbackPolicy(t.Context(), "log"); err != nil || p.Name != "moody@2" {
		t.Errorf("%+v, %v", p, err)
	}
	if err := n.Admin().DeletePolicy(t.Context(), "moody@3"); err == nil {
		t.Error("what the rebuilt cluster would go back to was deleted")
	}
	drive.Retain(t, n)
}

// TestPoliciesThatFailOnALiveTopic: a policy that hangs, traps, reports a failure or returns
// invalid output suspends the topic's retention. Nothing is deleted, the failure is reported, other
// topics continue, and the remedy works.
func TestPoliciesThatFailOnALiveTopic(t *testing.T) {
	for what, classes := range map[string][]plugins.Class{
		"l": {plugins.Fuel, plugins.Deadline}, // whichever comes first
		"t": {plugins.Trap}, "s": {plugins.Status}, "m": {plugins.Output},
	} {
		t.Run(string(classes[0]), func(t *testing.T) {
			n := testenv.Start(t)
			push(t, n, "1")
			n.CreateTopic("log", 1, drive.Kept())
			n.CreateTopic("other", 1, drive.Kept())
			drive.Alter(t, n, does("k")...)
			times := drive.Steps(30)
			drive.WriteAt(t, n, 0, times...)
			drive.RollAndCopy(t, n)
			drive.Alter(t, n, append(does(what), "retention.ms", "1", "local.retention.ms", "1")...)
			ctx, cancel := n.Context()
			defer cancel()
			err := n.Admin().Retain(ctx, "log", 0, true)
			class := policyOf(t, n).Partitions[0].Class
			if err == nil || !strings.Contains(err.Error(), class) || !strings.Contains(err.Error(), "no records expire") || !slices.Contains(classes, plugins.Class(class)) {
				t.Errorf("a pass: %v, %s", err, class)
			}
			drive.Agree(t, "on hold", n, 0, times)
			if p := policyOf(t, n).Partitions[0]; p.State != "hold" || p.Next == nil || p.Failures == 0 {
				t.Errorf("%+v", p)
			}
			if h, err := n.Admin().Ready(ctx); err != nil || h.Status != "ok" || len(h.Warnings) != 1 || !strings.Contains(h.Warnings[0], class) {
				t.Errorf("health: %+v, %v", h, err)
			}
			if err := n.Admin().Retain(ctx, "other", 0, true); err != nil {
				t.Errorf("another topic: %v", err)
			}
			if p, err := n.Admin().RollbackPolicy(ctx, "log"); err != nil || p.Settings != `{"do":"k"}` {
				t.Errorf("%+v, %v", p, err)
			}
			drive.Retain(t, n)
			if h, err := n.Admin().Ready(ctx); err != nil || len(h.Warnings) > 0 {
				t.Errorf("after the rollback: %+v, %v", h, err)
			}
			drive.Agree(t, "after the rollback", n, 0, times)
		})
	}
}

// TestQuarantine: a policy that fails five times in a row is no longer invoked. The status and the
// node's health report it, nothing is deleted meanwhile, and attaching the policy again ends the
// quarantine.
func TestQuarantine(t *testing.T) {
	n := testenv.Start(t)
	push(t, n, "1")
	n.CreateTopic("log", 1, drive.Kept())
	times := drive.Steps(30)
	drive.WriteAt(t, n, 0, times...)
	drive.RollAndCopy(t, n)
	ctx, cancel := n.Context()
	defer cancel()
	fails := func() client.PartitionPolicy {
		t.Helper()
		if err := n.Admin().Retain(ctx, "log", 0, true); err == nil {
			t.Fatal("a pass went well")
		}
		return policyOf(t, n).Partitions[0]
	}
	drive.Alter(t, n, does("t")...)
	for range 6 {
		p := fails()
		if want := map[bool]string{true: "hold", false: "quarantine"}[p.Failures < 5]; p.State != want || !strings.Contains(p.Error, string(plugins.Trap)) {
			t.Errorf("%+v, want %s", p, want)
		}
	}
	if h, err := n.Admin().Ready(ctx); err != nil || len(h.Warnings) != 1 || !strings.Contains(h.Warnings[0], string(plugins.Quarantine)) || !strings.Contains(h.Warnings[0], "strandline policy rollback log") {
		t.Errorf("%+v, %v", h, err)
	}
	drive.Alter(t, n, does("t")...)
	if p := fails(); p.State != "hold" || p.Class != string(plugins.Trap) {
		t.Errorf("attached again: %+v", p)
	}
	drive.Agree(t, "in quarantine", n, 0, times)
	drive.Alter(t, n, does("k")...)
	drive.Retain(t, n)
	if p := policyOf(t, n).Partitions[0]; p.State != "probation" {
		t.Errorf("with another policy: %+v", p)
	}
}

// TestMissingGrant: the configuration limits what policies may request and use. The error names
// the missing grant and the setting for it.
func TestMissingGrant(t *testing.T) {
	for missing, change := range map[string]func(*gateway.PoliciesConfig){
		"requests capabilities that this node does not grant (expire); add them to policies.capabilities": func(c *gateway.PoliciesConfig) { c.Capabilities = "read_headers" },
		"E_INIT": func(c *gateway.PoliciesConfig) { c.MemoryBytes = 64 << 10 },
		"E_FUEL": func(c *gateway.PoliciesConfig) { c.Fuel, c.FuelPerSegment = 1, 0 },
	} {
		c, disk, bucket := testenv.Config(), mem.New(), memory.New()
		n, err := testenv.Open(t, c, disk, bucket)
		if err != nil {
			t.Fatal(err)
		}
		push(t, n, "1") // before the limits are lowered, because a push runs the self-test too
		n.Shutdown()
		change(&c.Policies)
		if n, err = testenv.Open(t, c, disk, bucket); err != nil {
			t.Fatal(err)
		}
		n.CreateTopic("log", 1, drive.Kept())
		if err := drive.TryAlter(t, n, does("k")...); err == nil || !strings.Contains(err.Error(), missing) {
			t.Errorf("%v, want %s", err, missing)
		}
		_, err = n.Admin().PushPolicy(t.Context(), moody(t, "2"), "", false)
		if strings.HasPrefix(missing, "E_") && (err == nil || !strings.Contains(err.Error(), missing)) {
			t.Errorf("push: %v, want %s", err, missing)
		}
	}
}

// TestAPolicyOfANewerVersionOnALiveTopic: a module that a newer release wrote to the bucket is
// rejected with a remedy, and the topic keeps its policy.
func TestAPolicyOfANewerVersionOnALiveTopic(t *testing.T) {
	n := testenv.Start(t)
	m := push(t, n, "1")
	n.CreateTopic("log", 1, drive.Kept())
	drive.Alter(t, n, does("k")...)
	times := drive.Steps(30)
	drive.WriteAt(t, n, 0, times...)
	drive.RollAndCopy(t, n)
	newer := bytes.Replace(moody(t, "2"), []byte("tlp_abi_1"), []byte("tlp_abi_2"), 1)
	digest := wasm.DigestOf(newer)
	if _, err := n.Bucket.Put(t.Context(), "policies/"+strings.TrimPrefix(digest, "sha256:")+".wasm", remote.BytesBody(newer), remote.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	err := drive.TryAlter(t, n, "strandline.retention.policy", digest)
	if err == nil || !strings.Contains(err.Error(), string(plugins.ABI)) ||
		!strings.Contains(err.Error(), "upgrade Strandline") {
		t.Errorf("%v", err)
	}
	pastProbation(t, n)
	if p := policyOf(t, n); p.Digest != m.Digest || p.Partitions[0].State != "deciding" {
		t.Errorf("%+v", p)
	}
	drive.Agree(t, "afterwards", n, 0, times)
}

// TestPoliciesThatCannotBeAttached: the request fails immediately, with the error class.
func TestPoliciesThatCannotBeAttached(t *testing.T) {
	n := testenv.Start(t)
	push(t, n, "1")
	n.CreateTopic("log", 1, drive.Kept())
	for value, wantText := range map[string]string{"unheard-of": "no such policy (available:", "sha256:" + strings.Repeat("0", 64): string(plugins.Missing)} {
		err := drive.TryAlter(t, n, "strandline.retention.policy", value)
		if err == nil || !strings.Contains(err.Error(), wantText) {
			t.Errorf("%s: %v, want %q", value, err, wantText)
		}
	}
	err := drive.TryAlter(t, n, "strandline.retention.policy", "moody", "strandline.retention.policy.config", `{"days":3}`)
	if err == nil || !strings.Contains(err.Error(), string(plugins.Config)) {
		t.Errorf("settings that the policy rejects: %v", err)
	}
	if p := policyOf(t, n); p.Digest != "" {
		t.Errorf("%+v", p)
	}
}

// TestPolicyReturnsDuringAPurge: decisions about a purged history do not affect the next one.
func TestPolicyReturnsDuringAPurge(t *testing.T) {
	n := testenv.Start(t)
	push(t, n, "1")
	n.CreateTopic("log", 1, drive.Kept())
	drive.Alter(t, n, does("e")...)
	drive.WriteAt(t, n, 0, drive.Steps(30)...)
	drive.RollAndCopy(t, n)
	pastProbation(t, n)
	gate := n.Scheduler.Hold("policy.ask", "log")
	ctx, cancel := n.Context()
	defer cancel()
	go func() { _ = n.Admin().Retain(ctx, "log", 0, true) }() // It is cut off by the purge.
	gate.Wait(t)
	purged := make(chan error, 1)
	go func() { purged <- n.Broker().Purge(ctx, "log", broker.History{Gen: 1}) }()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for gen := tiers.HistoryGen(1); gen == 1; <-tick.C {
		topic, _ := n.Broker().Catalog().Topic("log")
		gen = topic.Partitions[0].Gen
	}
	gate.Open()
	if err := <-purged; err != nil {
		t.Fatal(err)
	}
	times := drive.Steps(20)
	drive.WriteAt(t, n, 0, times...)
	drive.RollAndCopy(t, n)
	drive.Agree(t, "after the purge", n, 0, times)
	rebuilt := n.Rebuild()
	drive.Agree(t, "after a rebuild", rebuilt, 0, times)
}

// TestTrashSurvivesARebuild: what a policy let expire is out of the log and in the bucket,
// also after a restart, a sweep and a rebuild, and does not come back.
func TestTrashSurvivesARebuild(t *testing.T) {
	n := testenv.Start(t)
	push(t, n, "1")
	n.CreateTopic("log", 1, drive.Kept())
	drive.WriteAt(t, n, 0, drive.Steps(60)...)
	drive.RollAndCopy(t, n)
	drive.Alter(t, n, does("e")...)
	pastProbation(t, n)
	trashed := func(when string) (keys []string) {
		t.Helper()
		drive.Retain(t, n)
		drive.Agree(t, when, n, 60, drive.Steps(60))
		segments, err := n.Admin().Segments(t.Context(), "log", 0)
		if err != nil {
			t.Fatal(err)
		}
		var bytes int64
		for _, s := range segments {
			if s.State == "trash" {
				keys, bytes = append(keys, s.Key), bytes+s.Bytes
				if _, err := n.Bucket.Stat(t.Context(), s.Key); err != nil {
					t.Errorf("%s: %v", when, err)
				}
			}
		}
		if p := policyOf(t, n).Partitions[0]; p.TrashSegments != len(keys) || p.TrashBytes != bytes {
			t.Errorf("%s: %+v, there are %d segments of %d bytes", when, p, len(keys), bytes)
		}
		return keys
	}
	want := trashed("expired")
	if len(want) == 0 {
		t.Fatal("nothing is in the trash")
	}
	n = n.Restart()
	if got := trashed("restarted"); !slices.Equal(got, want) {
		t.Errorf("restarted: %v, want %v", got, want)
	}
	if _, err := n.Admin().Sweep(t.Context(), false, true); err != nil {
		t.Fatal(err)
	}
	n = n.Rebuild()
	if got := trashed("rebuilt"); !slices.Equal(got, want) {
		t.Errorf("rebuilt: %v, want %v", got, want)
	}
}
