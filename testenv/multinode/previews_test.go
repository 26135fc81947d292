package multinode

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/plugins/builtin"
	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/wasm"
)

// besideRelease starts node 1 with a release, and then node 2 with this one. Node 1 is the controller, and leads
// the topic t, which has 20 records with the keys k0 to k19.
func besideRelease(t *testing.T, release string) *rig {
	t.Helper()
	old := binary.Release(t, release)
	r := newRig(t, stableLease)
	r.schema = "released" // not opened yet, so the release creates the tables
	r.nodes[1].program = old
	r.start(1)
	r.start(2)
	r.create("t", [][]int32{{1}}, "file.delete.delay.ms=0", "strandline.undo.ms=3600000")
	var records []client.Record
	for _, key := range values("k", 0, 20) {
		records = append(records, client.Record{Key: []byte(key), Value: []byte(key)})
	}
	result(r.admin(1).ProduceTo(r.ctx(), "t", 0, records...))(r)
	return r
}

// preview runs a command with --dry-run through a node, and returns all that it has printed.
func (r *rig) preview(id int32, line string) (string, error) {
	args := append(strings.Fields(line), "--dry-run", r.at(id))
	out, errs, err := binary.Run(r.ctx(), binary.Build(r.t), r.env, args...)
	return out + errs, err
}

const incomplete = "is incomplete"

func TestPreviewsBesideAReleaseWithoutTheirRoutes(t *testing.T) {
	t.Parallel()
	r := besideRelease(t, "0.6.0")
	module := result(builtin.Module("tiered-age"))(r)
	manifest := result(wasm.Inspect(module))(r).Manifest
	manifest.Name = "mine"
	file := t.TempDir() + "/mine.wasm"
	r.must(os.WriteFile(file, result(wasm.SetManifest(module, manifest))(r), 0o600))
	r.must(os.WriteFile(file+".password", []byte("a long password"), 0o600))
	r.cli("user", "create", "ana", "--password-file", file+".password", r.at(1))

	// Each node coordinates one of the groups.
	groups, admin := map[int32]string{}, kadm.NewClient(r.client())
	r.eventually(func() error {
		for name, c := range admin.FindGroupCoordinators(r.ctx(), values("g", 0, 50)...) {
			if c.Err == nil {
				groups[c.NodeID] = name
			}
		}
		if len(groups) < 2 {
			return fmt.Errorf("the coordinators are %v", groups)
		}
		return nil
	})
	var offsets kadm.Offsets
	offsets.AddOffset("t", 0, 5, -1)
	for _, name := range groups {
		r.eventually(func() error { return admin.CommitAllOffsets(r.ctx(), name, offsets) })
	}

	// Node 2 answers by itself unless the request belongs to node 1.
	for line, belongsToRelease := range map[string]bool{
		"topic delete t":                                   true,
		"user delete ana":                                  false,
		"cluster raise-level 4":                            false,
		"policy activate t " + file:                        false,
		"group delete " + groups[2]:                        false,
		"group delete " + groups[1]:                        true,
		"group delete-offsets " + groups[1] + " --topic t": true,
		"topic trim t --to 5":                              true,
		"topic purge t":                                    true,
	} {
		for id, want := range map[int32]bool{1: true, 2: belongsToRelease} {
			text, err := r.preview(id, line)
			if err != nil || strings.Contains(text, incomplete) != want || !strings.Contains(text, "dry run: nothing was") {
				t.Errorf("%s through node %d: %v\n%s", line, id, err, text)
			}
			out, err := r.run(append(strings.Fields(line), "--dry-run", "--json", r.at(id))...)
			if err != nil {
				r.rejected(err, "unknown flag: --json")
				continue
			}
			if got := strings.Contains(out, incomplete) || strings.Contains(out, `"trash_unknown": true`); got != want {
				t.Errorf("%s through node %d has the JSON\n%s", line, id, out)
			}
		}
	}
	r.contains(r.cli("topic", "trim", "t", "--to", "0", "--yes", r.at(2)), "nothing was deleted") // without accept_gap
	r.rejected(r.admin(2).PreviewDeleteGroup(r.ctx(), groups[1]), "node 1 must answer this request")

	r.expect("t", values("k", 0, 20))
	r.contains(r.cli("user", "list", r.at(1)), "ana")
	if modules := r.cli("policy", "list", r.at(1)); strings.Contains(modules, "mine@") {
		t.Errorf("a dry run has pushed its module:\n%s", modules)
	}
	for _, name := range groups {
		r.equal("the offset", result(r.admin(2).Group(r.ctx(), name))(r).Offsets[0].Committed, int64(5))
	}
	r.eraseFromTheTrash(client.EraseTrash{Records: 1})
}

func TestPreviewsBesideAReleaseRefuseAnotherDay(t *testing.T) {
	t.Parallel()
	r := besideRelease(t, "0.6.0")
	r.create("mixed", [][]int32{{2}, {1}})
	result(r.admin(2).ProduceTo(r.ctx(), "mixed", 0, client.Record{Value: []byte("v")}))(r)
	explain := func(id int32, subject string) (string, error) {
		return r.run("policy", "explain", subject, "tiered-age", "--at", "2200-01-01", r.at(id))
	}
	r.contains(result(explain(2, "mixed/0"))(r), "mixed/0: all records at offsets [0,1)")
	for id, subject := range map[int32]string{1: "mixed/0", 2: "mixed"} { // as the receiver, and as one leader
		out, err := explain(id, subject)
		r.rejected(err, "--at needs a later release than 0.6.0")
		r.equal("the output", out, "")
	}
	r.stop(1)
	r.nodes[1].program = ""
	r.start(1)
	r.eventually(func() error {
		out, err := explain(1, "mixed")
		if err == nil {
			r.contains(out, "mixed/0: all records at offsets [0,1)")
		}
		return err
	})
}

func TestPreviewsBesideAControllerThatErasesWholeSegments(t *testing.T) {
	t.Parallel()
	r := besideRelease(t, "0.5.0")
	for _, line := range []string{"topic retain t", "policy activate t tiered-age"} {
		for id := int32(1); id <= 2; id++ {
			if text, err := r.preview(id, line); err == nil || !strings.Contains(text, incomplete) {
				t.Errorf("%s through node %d: %v\n%s", line, id, err, text)
			}
		}
	}
	preview := r.eraseFromTheTrash(client.EraseTrash{Records: 1, OtherRecords: 19})
	r.contains(strings.Join(preview.Warnings, " "), "19 other records", "node 1, runs release 0.5.0")
}

// eraseFromTheTrash deletes t and erases one of its keys through node 2. It returns the dry run.
func (r *rig) eraseFromTheTrash(want client.EraseTrash) (preview client.Erase) {
	r.t.Helper()
	r.cli("topic", "delete", "t", "--yes", r.at(2))
	keys := r.t.TempDir() + "/keys"
	r.must(os.WriteFile(keys, []byte("k7\n"), 0o600))
	erase := func(flags ...string) (e client.Erase) {
		out := r.cli(append([]string{"topic", "erase", "t", "--keys-file", keys, "--json", r.at(2)}, flags...)...)
		r.must(json.Unmarshal([]byte(out), &e))
		r.equal(fmt.Sprint("the counts with ", flags), e.Trash, want)
		return e
	}
	preview = erase("--dry-run")
	erase("--yes", "--wait")
	return preview
}
