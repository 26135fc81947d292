package broker

import (
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// TestPoliciesThatTopicsNeed: a policy that a topic uses in any role is not deleted, and the error
// names the use. Unused policies are deleted.
func TestPoliciesThatTopicsNeed(t *testing.T) {
	r, s := withFakePolicies(t)
	r.change = func(o *Options) { o.Policies, o.Defaults = s, map[string]string{shadowModule: digest("4")} }
	n := r.start()
	n.create("orders", 1, policyModule, digest("1"))
	for _, change := range [][]string{{policyModule, digest("2")}, {shadowModule, digest("3")}} {
		if err := n.set(change...); err != nil {
			t.Fatal(err)
		}
	}
	for module, wantText := range map[string]string{
		"1": "orders keeps it for a rollback", "2": "orders uses it for retention", "3": "orders uses it as a shadow policy", "4": "it is the default for new topics",
	} {
		wantKind(t, wantText, n.DeletePolicy(t.Context(), digest(module)), tiers.Conflict, module+"@"+module+": conflict: nothing was deleted", wantText)
	}
	if err := n.set(shadowModule, ""); err != nil {
		t.Fatal(err)
	}
	for _, module := range []string{"3", "5"} {
		if err := n.DeletePolicy(t.Context(), digest(module)); err != nil {
			t.Error(err)
		}
	}
	if !slices.Equal(s.deleted, []string{digest("3"), digest("5")}) {
		t.Errorf("deleted: %v", s.deleted)
	}
}

// TestUnsetRollbackTarget: a removed policy stays the rollback target until that is unset,
// possibly in the same request. Its expired segments keep their grace period, and its settings do
// not carry over to the next policy.
func TestUnsetRollbackTarget(t *testing.T) {
	r, s := withFakePolicies(t)
	n := r.start()
	n.create("orders", 1, policyModule, digest("1"), policySettings, `{"a":1}`)
	unset := func(names ...string) {
		t.Helper()
		var ops []ConfigOp
		for _, name := range names {
			ops = append(ops, ConfigOp{Name: name, Op: OpDelete})
		}
		if err := n.AlterConfigs(t.Context(), "orders", ops, false, false); err != nil {
			t.Fatal(err)
		}
	}
	unset(policyModule)
	wantKind(t, "a rollback", n.DeletePolicy(t.Context(), digest("1")), tiers.Conflict, "strandline topic config orders --unset "+previousPolicy)
	unset(previousPolicy)
	topic, _ := n.Catalog().Topic("orders")
	grace := n.settings.Config(topic.Configs).Retention.Envelope.Grace
	if grace != 24*time.Hour || topic.Configs[policySettings] != "" {
		t.Errorf("grace %s, %v", grace, topic.Configs)
	}
	if err := n.set(policyModule, digest("2")); err != nil {
		t.Fatal(err)
	}
	unset(policyModule, previousPolicy)
	for _, module := range []string{"1", "2"} {
		if err := n.DeletePolicy(t.Context(), digest(module)); err != nil {
			t.Error(err)
		}
	}
	if len(s.deleted) != 2 {
		t.Errorf("deleted: %v", s.deleted)
	}
}

// TestDefaultPolicyThatIsTakenBack: the segments that it expired keep their grace period.
func TestDefaultPolicyThatIsTakenBack(t *testing.T) {
	r, s := withFakePolicies(t)
	r.change = func(o *Options) { o.Policies, o.Defaults = s, map[string]string{policyModule: digest("1")} }
	n := r.start()
	topic := n.create("orders", 1, "segment.bytes", "5000")
	grace := func() time.Duration {
		topic, _ = n.Catalog().Topic("orders")
		return n.settings.Config(topic.Configs).Retention.Envelope.Grace
	}
	evaluation := partition.Judgement{Pass: &plugins.Pass{Topic: "orders"}, Expired: 1}
	n.host.deps(partition.Identity{}).Policies.Note(evaluation)
	await.True(t, "the topic notes it", func() bool {
		topic, _ = n.Catalog().Topic("orders")
		return topic.Configs[previousPolicy] != ""
	})
	n.end()
	r.change = func(o *Options) { o.Policies = s }
	n = r.start()
	if got := grace(); got != 24*time.Hour || topic.Configs["segment.bytes"] != "5000" {
		t.Errorf("grace %s, %v", got, topic.Configs)
	}
}

// TestPolicyThatIsDeletedWhileItIsTried: no topic gets it, neither an old nor a new one.
func TestPolicyThatIsDeletedWhileItIsTried(t *testing.T) {
	r, s := withFakePolicies(t)
	n := r.start()
	n.create("orders", 1)
	deletes := func(module string) func() {
		return func() {
			s.meet = nil
			if err := n.DeletePolicy(t.Context(), digest(module)); err != nil {
				t.Error(err)
			}
		}
	}
	s.meet = deletes("1")
	wantKind(t, "an old topic", n.set(policyModule, "one"), tiers.InvalidConfig, "E_MISSING")
	s.meet = deletes("2")
	_, err := n.CreateTopic(t.Context(), CreateTopic{Name: "new", Partitions: 1, Replication: 1, Configs: map[string]*string{policyModule: new("two")}})
	wantKind(t, "a new topic", err, tiers.InvalidConfig, "E_MISSING")
	if _, there := n.Catalog().Topic("new"); there || len(s.deleted) != 2 {
		t.Errorf("the new topic is there: %v; deleted: %v", there, s.deleted)
	}
}

// TestReplacedNodeDeletesNoPolicies: the node that took the bucket over may need them.
func TestReplacedNodeDeletesNoPolicies(t *testing.T) {
	r, s := withFakePolicies(t)
	n := r.start()
	takeOver(t, n)
	wantKind(t, "delete", n.DeletePolicy(t.Context(), digest("1")), tiers.StaleFence, "took over the bucket")
	if len(s.deleted) > 0 {
		t.Errorf("deleted: %v", s.deleted)
	}
}
