package main

// A policy must not do what its dry run and its activation did not show.

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/cmd/strandline/internal/author"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/testenv"
)

// counterSource sums the one-digit increments of the key "n" across calls, and panics at the key "!".
// It keeps the superseded records of other keys.
const counterSource = `#include "tlp.h"
static uint8_t sum;
static int32_t configure(tlp_settings *s) { return 0; }
static int32_t compact(const tlp_batch *b, const tlp_verdicts *out) {
	for (uint32_t i = 0; i < b->count; i++) {
		const tlp_record *r = tlp_record_at(b, i);
		uint8_t key = r->key_len == 1 ? tlp_key(b, r).at[0] : 0;
		tlp_assert(key != '!');
		if (key != 'n') continue;
		sum += tlp_value(b, r).at[0] - '0';
		if (r->attributes & TLP_SUPERSEDED) { tlp_drop(out, i, 0); continue; }
		uint8_t digit = '0' + sum;
		tlp_replace_value(out, i, (tlp_bytes){&digit, 1}, 0);
		sum = 0;
	}
	return 0;
}
TLP_CONFIGURE(configure)
TLP_COMPACTION(compact)
`

// pushCounter pushes counterSource as the policy "counter".
func (s *shell) pushCounter(dropSuperseded bool) {
	s.t.Helper()
	p, err := author.Create("c", plugins.Compaction, filepath.Join(s.t.TempDir(), "counter"))
	if err == nil {
		err = os.WriteFile(filepath.Join(p.Dir, p.Language.Source), []byte(counterSource), 0o600)
	}
	if !dropSuperseded {
		p.Manifest.DropSuperseded, p.Manifest.ABIMinor = false, plugins.RecordsMinor
	}
	p.Manifest.Needs.ValuePrefix = 10
	p.Manifest.Capabilities = []plugins.Capability{plugins.MayReadValues, plugins.MayReplace}
	if err == nil {
		_, err = p.Build(s.t.Context())
	}
	if missing, ok := errors.AsType[author.MissingTool](err); ok {
		testenv.Missing(s.t, missing.Name, missing.Install)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	s.must("policy", "push", p.Module())
}

// activationWarns activates a policy for the topic "c".
func (s *shell) activationWarns(want string, args ...string) {
	s.t.Helper()
	_, errs, code := s.run(append([]string{"policy", "activate", "c", "--yes"}, args...)...)
	if _, warning, _ := strings.Cut(errs, "warning: "); code != 0 || !strings.Contains(warning, want) {
		s.t.Errorf("exit %d: %s, want the warning %q", code, errs, want)
	}
}

// failsEverywhere checks that the dry run, the activation and a pass of "counter" name a failure.
func (s *shell) failsEverywhere(want string) {
	s.t.Helper()
	s.rejected(1, want, "policy", "explain", "c", "counter")
	s.activationWarns(want, "counter")
	s.rejected(1, want, "topic", "compact", "c")
	s.shows(want, "policy", "status", "c")
	s.shows(want, "policy", "journal", "c")
}

func TestReplacementThatDependsOnOtherRecordsChangesNothing(t *testing.T) {
	s, increment := manualCompaction(t, "1"), textRecord("n", "1", 0)
	s.pushCounter(false)
	s.writeRecords(textRecord("other", "v", 0), increment, increment, increment)
	s.writeRecords(increment)
	s.failsEverywhere("offset 4: the policy decides differently when it sees this record alone")
	s.holds("0:v", "1:1", "2:1", "3:1", "4:1")
}

func TestPanicIsShownWithItsLineAndOffset(t *testing.T) {
	s := manualCompaction(t, "1")
	s.pushCounter(true)
	s.writeKeys(0, "a", "b", "c", "!", "d")
	s.failsEverywhere("panic at policy.c:8: assertion failed: key != '!' (at offset 3)")
}

func TestSupersededRecordsAreDroppedOrCounted(t *testing.T) {
	start := func(dropSuperseded bool) *shell {
		s, tombstone := manualCompaction(t, "1"), textRecord("a", "", 0)
		s.pushCounter(dropSuperseded)
		tombstone.Value = nil
		s.writeRecords(textRecord("a", "secret", 0), tombstone)
		return s
	}
	s := start(false)
	s.shows("1 superseded but kept by the policy", "policy", "explain", "c", "counter")
	s.activationWarns("the policy keeps 1 superseded record", "counter")
	s.must("topic", "compact", "c")
	s.shows("1 superseded but kept by the policy", "policy", "status", "c")
	s.holds("0:secret", "1:")

	s = start(true)
	s.shows("superseded  -", "policy", "explain", "c", "counter", "--offset", "0")
	s.must("policy", "activate", "c", "counter", "--yes")
	s.shows("1 record kept, 1 superseded;", "topic", "compact", "c")
	s.holds("1:")
}

func TestActivationNamesWhatItReplacesAndWhatWouldFail(t *testing.T) {
	s := manualCompaction(t, "1")
	s.writeKeys(0, "a", "b")
	s.must("policy", "activate", "c", "keep-latest")
	s.rejected(2, "would take the place of keep-latest", "policy", "activate", "c", "tombstone-age")
	s.shows("no longer uses keep-latest", "policy", "activate", "c", "tombstone-age", "--yes")
	s.activationWarns("would fail and change nothing", "key-prefix", "--config", `{"prefixes":["a","b"]}`)
	if out := s.must("policy", "explain", "c"); !strings.HasPrefix(out, "the compaction pass would fail") {
		t.Errorf("the verdict is not first: %s", out)
	}
}

func TestStatusAfterThePolicyOfAnUncompactedTopicIsRemoved(t *testing.T) {
	s := newShell(t)
	s.must("policy", "activate", "orders", "key-prefix", "--uncompacted", "--yes")
	s.must("topic", "config", "orders", "--unset", "strandline.compaction.policy")
	if out := s.must("policy", "status", "orders"); !strings.HasSuffix(out, "none\n  the topic is not compacted\n") {
		t.Errorf("status: %s", out)
	}
	if out := s.must("policy", "status"); strings.Contains(out, "orders") {
		t.Errorf("the topics with a policy: %s", out)
	}
}
