package e2e

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/wasm"
)

// TestPolicyWithTheRealProgram: from a file to segments that go, with commands alone. The
// program is the compiler of its modules, too.
func TestPolicyWithTheRealProgram(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	module, err := os.ReadFile(filepath.Join("..", "..", "wasm", "testdata", "guest.wasm"))
	if err != nil {
		t.Fatal(err)
	}
	module, err = wasm.Attach(module, plugins.Manifest{
		Name: "days", Version: "1.0.0", Kinds: []plugins.Kind{plugins.Retention}, Metrics: []string{"expired"},
		Reasons: []string{"nothing to do", "too old", "not in the bucket yet", "not read lately"}, Capabilities: []plugins.Capability{plugins.MayExpire},
	})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "days.wasm")
	if err := os.WriteFile(file, module, 0o600); err != nil {
		t.Fatal(err)
	}
	path := binary.Build(t)
	ctx, cancel := context.WithTimeout(t.Context(), waitFor)
	defer cancel()
	run := func(want string, args ...string) string {
		t.Helper()
		out, errs, err := binary.Run(ctx, path, nil, args...)
		if err != nil || !strings.Contains(out, want) {
			t.Fatalf("%v: %v\n%s\n%s\nwant %q", args, err, out, errs, want)
		}
		return out
	}
	_, public, _ := strings.Cut(run("policies.keys: ", "policy", "sign", file, "--key", newKey(t)), "policies.keys: ")
	p := binary.Serve(t, binary.Options{Path: path, Config: "data_dir: " + filepath.Join(dir, "data") + "\nbucket: dir:" + filepath.Join(dir, "bucket") +
		"\npolicies: {require_signature: true, keys: " + strings.TrimSpace(public) + "}\n"})
	node := func(want string, args ...string) {
		t.Helper()
		run(want, append(args, "--admin", p.Admin)...)
	}
	run("days@1.0.0", "policy", "inspect", file)
	createTopic(t, p.Kafka, "events", 1, tinySegments())
	produce(t, p.Kafka, 1, 2000)
	copyEverything(t, p.Admin, "events", 1)
	node("too old", "policy", "explain", "events", file, "--config", `{"days":0}`)
	node("pushed days@1.0.0, sha256:", "policy", "push", file)
	node("too old", "policy", "explain", "events", "days", "--config", `{"days":0}`)
	node("tiered-age", "topic", "config", "events", "--set", "strandline.retention.policy.shadow=tiered-age", "--set", `strandline.retention.policy.shadow.config={"expire_ms":-1}`)
	node("days@1.0.0", "policy", "activate", "events", "days", "--config", `{"days":0}`)
	node("yes     events", "policy", "list")
	await.True(t, "the pass that the change began", func() bool {
		return strings.Contains(run("probation", "policy", "status", "events", "--admin", p.Admin), "instead of expire")
	})
	for range 2 {
		node("probation", "policy", "status", "events")
		node("instead of expire", "policy", "status", "events")
		node("applied retention to topic events", "topic", "retain", "events")
	}
	node("applied retention to topic events", "topic", "retain", "events")
	node("deciding", "policy", "status")
	node("same", "policy", "journal", "events", "--replay")
	node("the topic's retention policy module decides", "segments", "events/0", "--explain")
	out, _, err := binary.Run(ctx, path, nil, "policy", "status", "events", "--json", "--admin", p.Admin)
	if err != nil || !strings.Contains(out, `"state": "deciding"`) || strings.Contains(out, `"expired": 0`) {
		t.Errorf("%v: %s", err, out)
	}
}

// newKey makes a private key as openssl does, and returns its file.
func newKey(t *testing.T) string {
	t.Helper()
	_, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	raw, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(t.TempDir(), "key.pem")
	if err := os.WriteFile(name, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}
