package simulation

// Compaction while replicas are offline or leaders change.

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/wasm"
)

func TestKeyDeletedDuringAnOutageStaysDeleted(t *testing.T) {
	twoNodes(t, nil, func(w *world, a, b *machine) {
		compactUntil := func(m *machine, p *partition, kept, deferred int64) {
			w.retry("a pass over "+p.String(), func() error {
				rollErr := m.admin().Roll(w.ctx, p.topic.name, 0)
				pass, err := m.admin().Compact(w.ctx, p.topic.name, 0)
				if pass.Kept != kept || pass.Deferred != deferred {
					return errors.Join(fmt.Errorf("%s reports %+v", m.name, pass), rollErr, err)
				}
				return nil
			})
		}
		create := func(name, tiered string) *partition {
			p := w.createOn(name, settings{
				"cleanup.policy": "compact", "delete.retention.ms": "0", "min.insync.replicas": "1",
				"remote.storage.enable": tiered,
			}, a, b)
			w.connect(p).write(keyed("deleted", "v"))
			return p
		}
		tiered, untiered := create("tiered", "true"), create("untiered", "false")
		w.stopNodes(b)
		for _, p := range []*partition{tiered, untiered} {
			w.connect(p).write(batch.Record{Key: []byte("deleted")})
			w.connect(p).write(keyed("kept", "v"))
		}
		compactUntil(a, tiered, 1, 0)
		compactUntil(a, untiered, 2, 1)
		w.startNodes(b)
		w.awaitInSync(tiered, a, b)
		w.awaitInSync(untiered, a, b)
		compactUntil(a, untiered, 1, 0)
		w.stopNodes(a)
		w.equal(string(w.connect(tiered).first().Key), "kept")
		compactUntil(b, untiered, 1, 0)
	})
}

// dropPrefix compacts p once with a policy that drops the keys with a prefix.
func (m *machine) dropPrefix(p *partition, prefix string) {
	const policy = "strandline.compaction.policy"
	w, name := m.w, p.topic.name
	w.retry("the activation", func() error {
		return m.configure(p, settings{policy: "key-prefix", policy + ".config": `{"prefixes":["` + prefix + `"]}`})
	})
	w.retry("a roll", func() error { return m.admin().Roll(w.ctx, name, p.index) })
	if p.topic.tiered() {
		w.retry("an upload", func() error { return m.admin().Copy(w.ctx, name, p.index, true) })
	}
	w.retry("a pass", func() error { return m.compact(p) })
	w.retry("the deactivation", func() error {
		return m.admin().AlterConfigs(w.ctx, name, map[string]*string{policy: nil})
	})
}

func TestErasedKeyLeavesEveryUntieredReplica(t *testing.T) {
	threeNodes(t, nil, func(w *world, a, b, c *machine) {
		p := w.createOn("customers", settings{"cleanup.policy": "compact", "remote.storage.enable": "false"}, a, b, c)
		producer := w.connect(p)
		for _, key := range []string{"42/email", "7/email", "42/email"} {
			producer.write(keyed(key, "v"))
		}
		assign := func(replicas ...int32) {
			w.must(a.reassign(p, replicas...))
			w.awaitEqual("the reassignment", func() any { return len(p.row().Replicas) }, len(replicas))
		}
		w.stopNodes(c)
		assign(a.id, b.id)
		// An acknowledged record proves that b has fetched in the new leader epoch, which an excision needs.
		producer.write(keyed("8/email", "v"))
		a.dropPrefix(p, "42/")
		w.require(c.stores("42/email"), "the unassigned replica does not have the key, so the test proves nothing")
		assign(a.id, b.id, c.id)
		w.stopNodes(a)
		w.equal(string(w.connect(p).first().Key), "7/email")
		w.startNodes(c)
		w.awaitRow("the return of "+c.name, p, c.inSync)
		w.stopNodes(b)
		w.equal(string(w.connect(p).first().Key), "7/email")
		w.stopNodes(c)
		for _, m := range []*machine{b, c} {
			w.require(!m.stores("42/email"), "the data directory of %s has the erased key", m.name)
		}
	})
}

func TestQuarantineAndJournalSurviveALeaderChange(t *testing.T) {
	twoNodes(t, nil, func(w *world, a, b *machine) {
		module := checked(os.ReadFile("../../cmd/strandline/testdata/faulty.wasm"))(w) // traps on the key "!"
		manifest := plugins.Manifest{Name: "faulty", Version: "1", Kinds: []plugins.Kind{plugins.Compaction}}
		checked(b.admin().PushPolicy(w.ctx, checked(wasm.Attach(module, manifest))(w), "", false))(w)
		p := w.createOn("table", settings{
			"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "1", "strandline.compaction.policy": "faulty",
		}, a, b)
		w.connect(p).write(keyed("!", "v"))
		w.retry("a roll", func() error { return a.admin().Roll(w.ctx, "table", 0) })
		compactUntil := func(m *machine, want string) (err error) {
			w.retry("a failed pass", func() error {
				err = m.compact(p)
				return containing(err, want)
			})
			return err
		}
		_ = compactUntil(a, "E_QUARANTINE")
		w.stopNodes(a)
		w.rejected(compactUntil(b, "E_TRAP"), "E_QUARANTINE") // a quarantine quotes the last failure
		var failures []string
		for _, entry := range checked(b.admin().PolicyJournal(w.ctx, "table", 20, false))(w) {
			failures = append(failures, entry.Error)
		}
		w.require(strings.Count(fmt.Sprint(failures), "E_TRAP") == 5,
			"want the first leader's five failures: %q", failures)
	})
}
