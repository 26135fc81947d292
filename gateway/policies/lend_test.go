package policies

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/wasm"
)

// invoke lends a module and returns the result of a dry run.
func (r *rig) invoke(t *testing.T, module []byte, signature, settings string) (a partition.Answer, err error) {
	t.Helper()
	dry := pass()
	dry.Flags = plugins.PassDryRun
	err = r.Lend(module, signature, settings, func(p partition.Policy) (err error) {
		a, err = r.Retain(t.Context(), p, dry)
		return err
	})
	return a, err
}

// TestLentModules behave like pushed ones, under the same limits. They leave nothing in the bucket
// or the metrics, and topics cannot use them.
func TestLentModules(t *testing.T) {
	r := newRig(t)
	module := moody(t, "moody", "1")
	for range 2 {
		if a, err := r.invoke(t, module, "", `{"do":"e"}`); err != nil || a.Decisions[0].Action != plugins.Expire || a.Reasons[a.Decisions[0].Reason] != "as configured" {
			t.Errorf("%+v, %v", a, err)
		}
	}
	for settings, class := range map[string]plugins.Class{`{"days":1}`: plugins.Config, `days`: plugins.Config, `{"do":"l"}`: plugins.Fuel, `{"do":"t"}`: plugins.Trap} {
		if _, err := r.invoke(t, module, "", settings); plugins.ClassOf(err) != class {
			t.Errorf("%s: %v, want %s", settings, err, class)
		}
	}
	if _, err := r.invoke(t, []byte("hello"), "", ""); plugins.ClassOf(err) != plugins.Scan {
		t.Errorf("what is no module: %v", err)
	}
	r.o.Grant.Capabilities = nil
	if _, err := r.invoke(t, moody(t, "greedy", "1"), "", ""); plugins.ClassOf(err) != plugins.Grant {
		t.Errorf("a policy that requests more than is granted: %v", err)
	}
	if keys, calls := r.bucket.Keys(""), testutil.CollectAndCount(r.metrics.calls); len(keys) > 0 || calls > 0 || len(r.loans) > 0 {
		t.Errorf("the bucket has %v, there are %d series and %d loans", keys, calls, len(r.loans))
	}
	if err := r.Try(t.Context(), partition.Policy{Module: wasm.DigestOf(module), Settings: "{}"}); plugins.ClassOf(err) != plugins.Missing {
		t.Errorf("a topic can have it: %v", err)
	}
}

// TestLentModulesAreSigned if signatures are required, on every use.
func TestLentModulesAreSigned(t *testing.T) {
	r := newRig(t)
	builtinPrefix, public := key(t, "a")
	theirs, _ := key(t, "x")
	module := moody(t, "moody", "1")
	if _, err := r.invoke(t, module, "", ""); err != nil {
		t.Fatal(err)
	}
	var err error
	if r.o.Keys, err = ParseKeys(public); err != nil {
		t.Fatal(err)
	}
	r.o.RequireSignature = true
	for name, signature := range map[string]string{"none": "", "of a stranger": Sign(theirs, module)} {
		if _, err := r.invoke(t, module, signature, ""); plugins.ClassOf(err) != plugins.Signature || tiers.KindOf(err) != tiers.InvalidRequest {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := r.invoke(t, module, Sign(builtinPrefix, module), ""); err != nil {
		t.Error(err)
	}
}
