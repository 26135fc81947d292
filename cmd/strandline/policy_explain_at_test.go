package main

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

// policyTraces returns what calls of a policy leave behind: the metrics, and the journal and status of topic c.
func (s *shell) policyTraces() string {
	s.t.Helper()
	response, err := http.Get("http://" + strings.TrimPrefix(s.admin, "http://") + "/metrics")
	if err != nil {
		s.t.Fatal(err)
	}
	defer response.Body.Close()
	metrics, _ := io.ReadAll(response.Body)
	return fmt.Sprint(regexp.MustCompile(`(?m)^strandline_policy_.*`).FindAllString(string(metrics), -1),
		s.must("policy", "journal", "c"), s.must("policy", "status", "c", "--json"))
}

func TestRetentionOnAnotherDay(t *testing.T) {
	s := newShell(t)
	s.must("topic", "create", "c")
	s.produceValues("a=1", "b=1")
	const policy = `policy explain c tiered-age --config {"expire_ms":2592000000}`
	const all = "c/0: all records at offsets [0,2)"
	before, later := s.policyTraces(), time.Now().AddDate(0, 0, 32).UTC()
	date := later.Format(time.DateOnly)
	for _, at := range []string{"31d", date, later.Format(time.RFC3339), fmt.Sprint(later.UnixMilli())} {
		s.expect(0, policy+" --at "+at, all, "expire older than the retention time yes")
	}
	s.expect(0, policy+" --at 29d", "expires none")
	for _, format := range []string{"", " --json"} {
		s.expect(0, policy+" --at 1999-03-31"+format, "--at 1999-03-31T00:00:00Z is in the past")
	}
	out := s.must(strings.Fields(policy + " --at 29d")...)
	if strings.Contains(out, "in the past") || strings.Contains(out, "ignores what retention deletes") {
		t.Errorf("a note does not apply to retention on a later day: %s", out)
	}
	s.expect(0, policy+" --json --at "+date, `"at": "`+date+`T00:00:00Z"`, `"new_log_start": 2`, `"action": "expire"`)
	s.expect(0, policy, "expires none")
	if after := s.policyTraces(); after != before {
		t.Errorf("the dry runs have changed\n%s\nto\n%s", before, after)
	}

	s.expect(1, "policy explain c --at 31d", "has no retention policy")
	s.expect(2, policy+" --at 2027-03-31T09:00", "has no time zone")
	s.expect(2, policy+" --at tomorrow", "is not a time")
	for _, at := range []string{"0", "0001-01-01", "2262-01-01"} {
		s.expect(1, policy+" --at "+at, "in the years 1970 to 2261")
	}
}

func TestCompactionOnAnotherDay(t *testing.T) {
	s := manualCompaction(t, "1")
	s.produceValues(`a={"email":"x"}`, `b={"email":"y"}`)
	rules := " --rules " + tempFile(t, "r.yaml", "- redact: [email]\n  when: age > duration('30d')")
	if out := s.must(strings.Fields("policy explain c --at 29d" + rules)...); strings.Contains(out, "replaced") {
		t.Errorf("records of 29 days are redacted: %s", out)
	}
	// The records come of age after the activation, so the percentage limit spares them.
	s.expect(0, "policy explain c --at 31d --check --sample"+rules, "2 replaced by the policy", "REDACTED",
		"ignores what retention deletes until then")

	if _, err := client.New(s.admin, nil).ProduceTo(t.Context(), "c", 0, client.Record{Key: []byte("c")}); err != nil {
		t.Fatal(err)
	}
	before := s.policyTraces()
	const module = `policy explain c tombstone-age --key c`
	s.expect(0, module+" --at 23h", "keep tombstone", "ignores what retention deletes until then")
	s.expect(0, module+" --at 1999-03-31", "is in the past")
	s.expect(0, module+" --at 25h", "drop dropped by the policy")
	if after := s.policyTraces(); after != before {
		t.Errorf("the dry runs have changed\n%s\nto\n%s", before, after)
	}

	s.expect(0, "policy activate c --yes"+rules)
	s.expect(0, "policy explain c --at 31d --json", `"policy_replaced": 2`)
	s.expect(0, "topic compact c --now")
	s.wantValues(`a={"email":"x"}`, `b={"email":"y"}`, "c=")
}
