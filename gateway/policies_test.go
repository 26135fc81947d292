package gateway

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/wasm"
)

// TestPolicyWithoutABucket: a node alone keeps its modules in the data directory, and
// finds them there after a restart.
func TestPolicyWithoutABucket(t *testing.T) {
	module, err := os.ReadFile(filepath.Join("..", "wasm", "testdata", "moody.wasm"))
	if err != nil {
		t.Fatal(err)
	}
	module, err = wasm.Attach(module, plugins.Manifest{
		Name: "moody", Version: "1", Kinds: []plugins.Kind{plugins.Retention}, Reasons: []string{"kept", "configured"}, Capabilities: []plugins.Capability{plugins.MayExpire},
	})
	if err != nil {
		t.Fatal(err)
	}
	c, d := testConfig(t), Deps{Compiler: wasm.InProcess{}}
	n := startNode(t, c, d)
	if _, err := adminClient(t, n).PushPolicy(t.Context(), module, "", false); err != nil {
		t.Fatal(err)
	}
	produce(t, n, 0, 100)
	set := map[string]*string{
		"strandline.retention.policy": new("moody"), "strandline.retention.policy.config": new(`{"do":"e"}`), "strandline.retention.policy.max.percent": new("100"),
	}
	if err := adminClient(t, n).AlterConfigs(t.Context(), "orders", set); err != nil {
		t.Fatal(err)
	}
	if err := adminClient(t, n).Roll(t.Context(), "orders", 0); err != nil {
		t.Fatal(err)
	}
	stopNode(t, n)
	n = startNode(t, c, d)
	for passes := range 4 { // three of them are on probation
		if p, err := adminClient(t, n).Topic(t.Context(), "orders"); err != nil || p.Detail[0].LogStart != 0 {
			t.Fatalf("after %d passes: %+v, %v", passes, p, err)
		}
		if err := adminClient(t, n).Retain(t.Context(), "orders", 0, true); err != nil {
			t.Fatal(err)
		}
	}
	if p, err := adminClient(t, n).Topic(t.Context(), "orders"); err != nil || p.Detail[0].LogStart != 100 {
		t.Errorf("%+v, %v", p, err)
	}
}
