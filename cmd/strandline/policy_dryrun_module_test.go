package main

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/cmd/strandline/internal/author"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/testenv"
)

// moduleInC builds a new project with another source, and returns its module.
func moduleInC(t *testing.T, kind plugins.Kind, source string) string {
	t.Helper()
	p, err := author.Create("c", kind, filepath.Join(t.TempDir(), "mine"))
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, filepath.Join(p.Dir, p.Language.Source), source)
	_, err = p.Build(t.Context())
	if missing, ok := errors.AsType[author.MissingTool](err); ok {
		testenv.Missing(t, missing.Name, missing.Install)
	}
	if err != nil {
		t.Fatal(err)
	}
	return p.Module()
}

// fitBudget expires segments while the topic exceeds a size.
const fitBudget = `#include "tlp.h"
static int64_t budget;
static int32_t configure(tlp_settings *s) { tlp_number(s, "bytes", &budget); return 0; }
static int32_t retain(const tlp_pass *p, tlp_decision *out) {
	tlp_log(TLP_DEBUG, "fitting the budget");
	int64_t size = tlp_topic_bytes(p);
	for (uint32_t i = 0; i + 1 < p->count && size > budget; i++) {
		size -= tlp_segment_at(p, i)->size;
		out[i] = (tlp_decision){.action = TLP_EXPIRE, .reason = 2, .arg = 77};
	}
	return 0;
}
TLP_CONFIGURE(configure)
TLP_RETENTION(retain)
`

func TestPreviewWarnsOfABudgetThatPartitionsShare(t *testing.T) {
	s, module := newShell(t), moduleInC(t, plugins.Retention, fitBudget)
	s.must("topic", "create", "c", "--partitions", "3")
	for partition := range int32(3) {
		record := keyed("a", strings.Repeat("v", 1000))
		if _, err := client.New(s.admin, nil).ProduceTo(t.Context(), "c", partition, record); err != nil {
			t.Fatal(err)
		}
	}
	const warning = "fewer records may expire than shown"
	for config, warnings := range map[string]int{`{"bytes":2500}`: 1, `{"bytes":0}`: 0, `{"bytes":9000}`: 0} {
		if out := s.must("policy", "explain", "c", module, "--config", config); strings.Count(out, warning) != warnings {
			t.Errorf("%s: want %d warnings in\n%s", config, warnings, out)
		}
	}
	s.expect(0, `policy activate c --yes --config {"bytes":2500} `+module, warning)
}

const logKeys = `#include "tlp.h"
static int32_t configure(tlp_settings *s) { return 0; }
static int32_t compact(const tlp_batch *b, const tlp_verdicts *out) {
	for (uint32_t i = 0; i < b->count; i++) {
		tlp_bytes key = tlp_key(b, tlp_record_at(b, i));
		tlp__log(TLP_INFO, (const char *)key.at, key.len);
	}
	return 0;
}
TLP_CONFIGURE(configure)
TLP_COMPACTION(compact)
`

func TestDryRunShowsArgumentsAndLogLines(t *testing.T) {
	s := manualCompaction(t, "2")
	out := s.must("policy", "explain", "orders", moduleInC(t, plugins.Retention, fitBudget))
	if !strings.Contains(out, "retention time (77)") || strings.Count(out, "logged debug: fitting the budget") != 1 {
		t.Errorf("want the argument, and the line once, in\n%s", out)
	}
	s.writeKeys(0, strings.Split("abcdefghijklmnopqrstuvwxyz", "")...)
	module := moduleInC(t, plugins.Compaction, logKeys)
	s.expect(0, "policy explain c "+module, "logged info: a", "logged info: t note: a dry run shows only the first 20")
	s.expect(0, "policy explain c --json --full "+module, `"log": [ "info: a",`)
}
