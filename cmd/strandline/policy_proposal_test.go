package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/wasm"
)

// keepRecords makes a retention policy in C a compaction policy too.
const keepRecords = `static int32_t compact(const tlp_batch *b, const tlp_verdicts *out) { return 0; }
TLP_COMPACTION(compact)
`

func TestMaxPercentSetsTheLimitOfThePolicysKind(t *testing.T) {
	s := newShell(t)
	s.must("topic", "roll", "orders/0")
	if err := client.New(s.admin, nil).Copy(t.Context(), "orders", 0, true); err != nil {
		t.Fatal(err)
	}
	file := moodyFile(t, "1", "by rule") + ` --config {"do":"e"}`
	s.expect(0, "policy explain orders "+file, "activate the policy with --max-percent 100")
	s.expect(0, "policy explain orders --max-percent 100 "+file, "which the activation sets to 100%", "offsets [0,4)")
	both := withManifest(t, moduleInC(t, plugins.Retention, fitBudget+keepRecords), func(m *plugins.Manifest) {
		m.Kinds = append(m.Kinds, plugins.Compaction)
	})
	const advised = " --max-percent 100 --kind retention"
	s.expect(0, "policy explain orders "+both, "activate the policy with"+advised)
	s.expect(0, "policy explain orders "+both+advised, "which the activation sets to 100%")
	s.expect(2, "policy explain orders --uncompacted "+file, "apply to compaction only")
	for i, policy := range []string{"time-size", "--kind retention moody", file} {
		s.must("policy", "push", strings.Fields(file)[0])
		s.expect(0, fmt.Sprintf("policy activate orders --yes --max-percent %d %s", 98+i, policy))
		s.expect(0, "topic config orders", fmt.Sprintf("strandline.retention.policy.max.percent %d ", 98+i))
	}
	s.expect(0, "policy activate orders key-prefix --uncompacted --yes --max-percent 50")
	s.expect(0, "topic config orders", percentSetting+" 50 ", "strandline.retention.policy.max.percent 100 ")
}

func TestEveryCommandTakesAModuleFromAURL(t *testing.T) {
	s, file := newShell(t), moodyFile(t, "1", "by rule")
	module, _ := os.ReadFile(file)
	server := httptest.NewTLSServer(http.FileServer(http.Dir(filepath.Dir(file))))
	defer server.Close()
	defer func(c *http.Client) { http.DefaultClient = c }(http.DefaultClient)
	http.DefaultClient = server.Client()
	url, digest, wrong := server.URL+"/moody.wasm", wasm.DigestOf(module), strings.Repeat("0", 64)
	apply := func(digest string) string {
		text := fmt.Sprintf("topics: [{name: orders, retention: {module: %q, sha256: %q}}]", url, digest)
		return "policy apply " + tempFile(t, "p.yaml", text)
	}
	s.expect(2, "policy explain orders "+url, "requires --sha256")
	s.expect(2, "policy explain orders time-size --sha256 "+digest, "only to a module from a file or a URL")
	s.expect(1, "policy activate orders "+url+" --sha256 "+wrong, "nothing was pushed")
	s.expect(1, apply(wrong)+" --yes", "nothing was pushed")
	s.expect(0, "policy explain orders "+url+" --sha256 "+digest, "the next pass")
	s.expect(0, apply(digest)+" --dry-run", "dry run of orders")
	s.expect(0, apply(digest)+" --yes", "changed orders")
	s.expect(0, apply(digest)+" --check", "all topics match")
	s.expect(0, "policy deactivate orders --yes")
	s.expect(0, "policy activate orders "+url+" --sha256 "+digest, "now uses moody@1")
}

func TestInspectShowsNeedsAndTheSchemaOfSettings(t *testing.T) {
	file := withManifest(t, prefixModule(t, "1"), func(m *plugins.Manifest) {
		m.ABIMinor, m.Needs = plugins.FieldsMinor, plugins.Needs{DataSet: true, DataSetValues: true}
	})
	out, err := run(t, "policy", "inspect", file)
	if err != nil {
		t.Fatal(err)
	}
	wantMatches(t, out, `(?s)abi_minor +3\n.*needs +a data set with values\n.*config_schema\) +\{.*"prefixes"`)
}
