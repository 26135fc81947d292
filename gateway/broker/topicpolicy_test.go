package broker

import (
	"context"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// fakePolicies is a catalog that maps module names to digests. It rejects settings that contain
// "bad".
type fakePolicies struct {
	names    map[string]string
	tried    int
	meet     func() // while a policy is being tried
	deleted  []string
	forgiven []string
}

func (s *fakePolicies) Resolve(_ context.Context, name string) (string, error) {
	if digest, ok := s.names[name]; ok {
		return digest, nil
	}
	return "", tiers.E(tiers.InvalidConfig, "find policy", name, "there is no such policy")
}

// Name is made of the first and the last digit.
func (*fakePolicies) Name(_ context.Context, digest string) string {
	return digest[7:8] + "@" + digest[len(digest)-1:]
}

func (s *fakePolicies) Try(_ context.Context, p partition.Policy) error {
	s.tried++
	if s.meet != nil {
		s.meet()
	}
	if strings.Contains(p.Settings, "bad") {
		return tiers.E(tiers.InvalidConfig, "attach policy", p.Module, "%w", plugins.Fail(plugins.Config, "it does not know that"))
	}
	return nil
}

func (*fakePolicies) Retain(context.Context, partition.Policy, *plugins.Pass) (partition.Answer, error) {
	return partition.Answer{}, plugins.Fail(plugins.Trap, "unreachable")
}

func (*fakePolicies) Shadow(context.Context, partition.Policy, *plugins.Pass) (partition.Answer, error) {
	return partition.Answer{}, plugins.Fail(plugins.Trap, "unreachable")
}

func (*fakePolicies) Note(partition.Judgement) {}

func (s *fakePolicies) Forgive(digest string) { s.forgiven = append(s.forgiven, digest) }

func (s *fakePolicies) Has(_ context.Context, digest string) error {
	if slices.Contains(s.deleted, digest) {
		return tiers.E(tiers.InvalidConfig, "find policy", digest, "%w", plugins.Fail(plugins.Missing, "there is no such module"))
	}
	return nil
}

func (s *fakePolicies) Delete(_ context.Context, digest string) error {
	s.deleted = append(s.deleted, digest)
	return nil
}

func digest(c string) string { return "sha256:" + strings.Repeat(c, 64) }

func withFakePolicies(t *testing.T) (*rig, *fakePolicies) {
	t.Helper()
	r, s := newRig(t), &fakePolicies{names: map[string]string{"one": digest("1"), "two": digest("2")}}
	r.change = func(o *Options) { o.Policies = s }
	return r, s
}

// set changes settings of the topic orders.
func (n *node) set(pairs ...string) error {
	var ops []ConfigOp
	for i := 0; i < len(pairs); i += 2 {
		ops = append(ops, ConfigOp{Name: pairs[i], Value: &pairs[i+1]})
	}
	return n.AlterConfigs(n.t.Context(), "orders", ops, false, false)
}

// TestPolicyOfATopic: a name is resolved to a digest once, a module that fails to load is rejected
// with its failure class, and a rollback restores the previous policy, even after a restart.
func TestPolicyOfATopic(t *testing.T) {
	r, s := withFakePolicies(t)
	n := r.start()
	n.create("orders", 1, policyModule, "one", policySettings, ` {"b": 1, "a": 2} `)
	have := func(when, module, settings, before string) {
		t.Helper()
		topic, _ := n.Catalog().Topic("orders")
		now, was := n.PolicyOf(topic)
		if now != (partition.Policy{Module: module, Settings: settings}) || was.Module != before {
			t.Errorf("%s: %+v, before %+v", when, now, was)
		}
		if o := n.owner("orders", 0); module != "" {
			if st, err := o.PolicyState(t.Context()); err != nil || st.Policy != now {
				t.Errorf("%s: the partition has %+v, %v", when, st.Policy, err)
			}
		}
	}
	have("created", digest("1"), `{"a":2,"b":1}`, "")
	delete(s.names, "one") // the stored digest no longer depends on the name
	if err := n.set("retention.ms", "1000"); err != nil || s.tried != 1 {
		t.Errorf("another setting: %v, tried %d times", err, s.tried)
	}
	wantKind(t, "an unknown name", n.set(policyModule, "three"), tiers.InvalidConfig, "no such policy")
	wantKind(t, "bad settings", n.set(policyModule, "two", policySettings, `{"bad":1}`), tiers.InvalidConfig, "E_CONFIG")
	wantKind(t, "settings that are no JSON", n.set(policySettings, `days=3`), tiers.InvalidConfig, "E_CONFIG")
	wantKind(t, "what a rollback needs is no setting", n.set(previousPolicy, "x"), tiers.InvalidConfig, "unknown setting")
	have("rejected", digest("1"), `{"a":2,"b":1}`, "")
	if err := n.set(policyModule, "two", policySettings, "{}"); err != nil {
		t.Fatal(err)
	}
	have("changed", digest("2"), "{}", digest("1"))
	n.end()
	n = r.start()
	n.Settle(t.Context())
	have("restarted", digest("2"), "{}", digest("1"))
	for _, to := range []string{"1", "2"} {
		if p, err := n.RollbackPolicy(t.Context(), "orders"); err != nil || p.Module != digest(to) {
			t.Errorf("%+v, %v", p, err)
		}
	}
	have("rolled back twice", digest("2"), "{}", digest("1"))
	if err := n.set(policyModule, ""); err != nil {
		t.Fatal(err)
	}
	have("none", "", "", digest("2"))
	n.create("plain", 1)
	_, err := n.RollbackPolicy(t.Context(), "plain")
	wantKind(t, "nothing to go back to", err, tiers.Conflict)
}

// TestSettingsBelongToAPolicy: another version of it keeps them, another one does not get
// them, also if there was none in between.
func TestSettingsBelongToAPolicy(t *testing.T) {
	r, _ := withFakePolicies(t)
	n := r.start()
	n.create("orders", 1, policyModule, digest("1"), policySettings, `{"a":1}`)
	next := digest("1")[:70] + "2"
	for _, c := range []struct {
		what string
		set  []string
		want string
	}{
		{"another version", []string{policyModule, next}, `{"a":1}`},
		{"another one", []string{policyModule, digest("3")}, "{}"},
		{"another one with settings", []string{policyModule, digest("1"), policySettings, `{"a":2}`}, `{"a":2}`},
		{"none", []string{policyModule, ""}, ""},
		{"another version after none", []string{policyModule, next}, `{"a":2}`},
		{"none again", []string{policyModule, ""}, ""},
		{"another one after none", []string{policyModule, digest("3")}, "{}"},
		{"none at last", []string{policyModule, ""}, ""},
		{"settings before their policy", []string{policySettings, `{"a":3}`}, ""},
		{"their policy", []string{policyModule, digest("1")}, `{"a":3}`},
	} {
		if err := n.set(c.set...); err != nil {
			t.Fatal(c.what, err)
		}
		topic, _ := n.Catalog().Topic("orders")
		if p, _ := n.PolicyOf(topic); p.Settings != c.want {
			t.Errorf("%s: settings %s, want %s", c.what, p.Settings, c.want)
		}
	}
}

// TestShadowTakesOver: a policy that was quarantined as a shadow policy is invoked again once it
// becomes active.
func TestShadowTakesOver(t *testing.T) {
	r, s := withFakePolicies(t)
	n := r.start()
	n.create("orders", 1, policyModule, digest("1"), shadowModule, digest("2"))
	if err := n.set(policyModule, digest("2")); err != nil || !slices.Equal(s.forgiven, []string{digest("2")}) {
		t.Errorf("requested again: %q, %v", s.forgiven, err)
	}
}

// TestPolicyThatChangesMeanwhile: of two changes at the same time the later one does not
// get what was never tried.
func TestPolicyThatChangesMeanwhile(t *testing.T) {
	r, s := withFakePolicies(t)
	s.names["two"] = digest("1")[:70] + "2" // another version, which has the settings of the first
	n := r.start()
	n.create("orders", 1, policyModule, "one")
	s.meet = func() {
		s.meet = nil
		if err := n.set(policySettings, `{"days":3}`); err != nil {
			t.Error(err)
		}
	}
	wantKind(t, "beside another change", n.set(policyModule, "two"), tiers.Conflict)
	if err := n.set(policyModule, "two"); err != nil {
		t.Error(err)
	}
}

// TestTopicWithoutPolicies: a node without policies reports that they are not enabled.
func TestTopicWithoutPolicies(t *testing.T) {
	n := newRig(t).start()
	n.create("orders", 1)
	wantKind(t, "by name", n.set(policyModule, "one"), tiers.InvalidConfig, "policy modules are not enabled")
	wantKind(t, "by digest", n.set(policyModule, digest("1")), tiers.InvalidConfig, "policy modules are not enabled")
}

// TestLegalHold: a topic on legal hold cannot be trimmed, purged or deleted. The hold is
// deliberate, so it causes no health warning.
func TestLegalHold(t *testing.T) {
	n := newRig(t).start()
	topic := n.create("orders", 1, legalHold, "true")
	n.fill("orders", 0, 3)
	wantKind(t, "delete", n.DeleteTopic(t.Context(), topic.ID), tiers.PolicyViolation, legalHold)
	wantKind(t, "purge", n.purge("orders", 0, 1), tiers.PolicyViolation, legalHold)
	_, err := n.Trim(t.Context(), "orders", 0, Trim{To: new(tiers.Offset(2))})
	wantKind(t, "trim", err, tiers.PolicyViolation, legalHold)
	_, err = n.PlanTrim(t.Context(), "orders", 0, Trim{To: new(tiers.Offset(2))})
	wantKind(t, "dry run of a trim", err, tiers.PolicyViolation, legalHold)
	_, err = n.PlanPurge(t.Context(), "orders")
	wantKind(t, "dry run of a purge", err, tiers.PolicyViolation, legalHold)
	if err := n.set(legalHold, "false"); err != nil {
		t.Fatal(err)
	}
	if err := n.DeleteTopic(t.Context(), topic.ID); err != nil {
		t.Error(err)
	}
}

// TestLegalHoldReportsPendingDeletions: setting the hold fails while an earlier trim may still
// complete, and keeps failing until its outcome is known.
func TestLegalHoldReportsPendingDeletions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.change = quiet
		n := r.start()
		topic := n.create("orders", 2)
		n.fill("orders", 0, 4)
		synctest.Wait() // the startup tasks read the claim too
		r.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "cluster/change/", Sticky: true})
		_, err := n.Trim(t.Context(), "orders", 0, Trim{To: new(tiers.Offset(2))})
		wantKind(t, "trim", err, tiers.RemoteUnavailable)
		r.bucket.Clear()
		r.bucket.Add(memory.Fault{Ops: memory.OpGet, Key: "cluster/claim", Skip: 2, Sticky: true}) // it is read for the changes, and then for the trim
		wantKind(t, "hold", n.set(legalHold, "true"), tiers.RemoteUnavailable, "is on legal hold", "below offset 2")
		wantKind(t, "the same again", n.set(legalHold, "true"), tiers.RemoteUnavailable, "below offset 2")
		r.bucket.Clear()
		if err := n.set(legalHold, "true"); err != nil {
			t.Error(err)
		}
		if v := n.owner("orders", 0).View(); v.LogStart != 2 {
			t.Errorf("the log starts at %d", v.LogStart)
		}

		r.faulty.Add(fsys.Fault{Kinds: fsys.OpSyncData, Name: topic.ID.Hex() + "-1", Err: syscall.EIO})
		r.faulty.Add(fsys.Fault{Kinds: fsys.OpReadDir, Name: topic.ID.Hex() + "-1", Err: syscall.EIO, Sticky: true})
		if _, err := n.append("orders", 1, "x"); err == nil {
			t.Fatal("the disk took it")
		}
		for _, when := range []string{"at once", "later"} {
			wantKind(t, when, n.set(legalHold, "true"), tiers.StorageFailed, "is on legal hold", "partition 1")
			time.Sleep(time.Minute)
		}
		r.faulty.Clear()
		if err := n.Reopen(t.Context(), "orders", 1, false); err != nil {
			t.Fatal(err)
		}
		if err := n.set(legalHold, "true"); err != nil {
			t.Error(err)
		}
		n.end()
	})
}

// TestHealthReportsFailingPolicies: by partition, with the reason.
func TestHealthReportsFailingPolicies(t *testing.T) {
	r, _ := withFakePolicies(t)
	n := r.start()
	n.create("orders", 2, policyModule, "one")
	n.create("others", 1)
	if err := n.Retain(t.Context(), "orders", 1); plugins.ClassOf(err) != plugins.Trap {
		t.Errorf("%v", err)
	}
	if err := n.Retain(t.Context(), "others", 0); err != nil {
		t.Error(err)
	}
	h := n.Health()
	if h.OnHold != 1 || len(h.OnHoldBy) != 1 || h.OnHoldBy[0].Partition != "orders-1" || plugins.ClassOf(h.OnHoldBy[0].Err) != plugins.Trap {
		t.Errorf("%+v", h.OnHoldBy)
	}
}

const (
	policyModule   = topicconfig.PolicyModule
	policySettings = topicconfig.PolicySettings
	shadowModule   = topicconfig.ShadowModule
	previousPolicy = topicconfig.PreviousPolicy
	legalHold      = topicconfig.LegalHold
)
