package multinode

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/wasm"
)

func TestQuarantineAndJournalSurviveALeaderChange(t *testing.T) {
	r := newRig(t)
	module, err := os.ReadFile("../../cmd/strandline/testdata/faulty.wasm") // traps on the key "!"
	r.must(err)
	module, err = wasm.Attach(module, plugins.Manifest{Name: "faulty", Version: "1", Kinds: []plugins.Kind{plugins.Compaction}})
	file := filepath.Join(t.TempDir(), "faulty.wasm")
	r.must(errors.Join(err, os.WriteFile(file, module, 0o600)))
	r.start(1, 2)
	r.cli("policy", "push", file, "--admin", r.nodes[2].Admin)
	r.create("table", [][]int32{{1, 2}}, "cleanup.policy=compact", "min.cleanable.dirty.ratio=1", "strandline.compaction.policy=faulty")
	r.must(r.client().ProduceSync(r.ctx(), &kgo.Record{Topic: "table", Key: []byte("!"), Value: []byte("v")}).FirstErr())
	r.eventually(func() error { return r.admin(1).Roll(r.ctx(), "table", 0) })
	compactUntil := func(id int32, want string) (err error) {
		r.eventually(func() error {
			if _, err = r.admin(id).Compact(r.ctx(), "table", 0); err == nil || !strings.Contains(err.Error(), want) {
				return errors.Join(fmt.Errorf("want %s", want), err)
			}
			return nil
		})
		return err
	}
	_ = compactUntil(1, "E_QUARANTINE")
	r.stop(1)
	if err := compactUntil(2, "E_TRAP"); !strings.Contains(err.Error(), "E_QUARANTINE") { // a quarantine quotes the last failure
		t.Errorf("the new leader ran the policy: %v", err)
	}
	if out := r.cli("policy", "journal", "table", "--admin", r.nodes[2].Admin); strings.Count(out, "E_TRAP") != 5 {
		t.Errorf("want the five failures of the first leader in:\n%s", out)
	}
}
