package simulation

// Disabling remote storage for a replicated, compacted topic.

import (
	"fmt"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
)

var remoteDisabled = settings{"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}

func TestDisablingRemoteStorageKeepsACompactedLogOnEveryReplica(t *testing.T) {
	threeNodes(t, nil, func(w *world, a, b, c *machine) {
		p := w.createOn("customers", settings{"cleanup.policy": "compact", "file.delete.delay.ms": "0"}, a, b, c)
		producer := w.connect(p)
		for _, key := range []string{"42/email", "7/email"} {
			producer.write(keyed(key, key+" value"))
		}
		w.stopNodes(c)
		a.dropPrefix(p, "42/")
		w.retry("the change", func() error { return a.configure(p, remoteDisabled) })
		w.require(c.stores("42/email"), "the stopped replica does not have the key, so the test proves nothing")
		w.startNodes(c)
		w.retry("the same log on all disks", func() error {
			err := a.compact(p) // it is rejected until the remote segments are deleted
			for _, m := range w.machines {
				if erased, kept := m.stores("42/email"), m.stores("7/email value"); erased || !kept {
					return fmt.Errorf("%s stores the erased key: %t, the kept key: %t", m.name, erased, kept)
				}
			}
			return err
		})
		w.stopNodes(a)
		w.equal(string(w.connect(p).first().Key), "7/email")
	})
}

func TestFailoverWhileDisablingRemoteStorageLosesNoKey(t *testing.T) {
	eager := func(c *gateway.Config) {
		c.RetentionCheck, c.Cleaner.CheckInterval = 100*time.Millisecond, 100*time.Millisecond
	}
	twoNodes(t, eager, func(w *world, a, b *machine) {
		// No follower can leave the ISR, so the deletion is still pending at the failover.
		p := w.createOn("customers", settings{"cleanup.policy": "compact", "min.insync.replicas": "2"}, a, b)
		producer := w.connect(p)
		for _, value := range []string{"old value", "current value"} {
			producer.write(keyed("a", value))
		}
		a.upload(p)
		w.retry("a pass", func() error { return a.compact(p) })
		w.await("the leader to compact, and the follower to evict its segment", func() bool {
			return !a.stores("old value") && !b.stores("current value")
		})
		effects := checked(a.admin().PreviewConfigs(w.ctx, "customers", changesTo(remoteDisabled)))(w).Effects
		w.require(len(effects) == 1 && effects[0].Unknown == "" && effects[0].NewLogStart <= effects[0].LogStart,
			"want a preview that deletes only second copies: %+v", effects)
		w.must(a.configure(p, remoteDisabled))
		w.stopNodes(a)
		w.retry("the remedy", func() error { return containing(b.compact(p), "make node 1 the leader") })
		w.equal(string(w.connect(p).first().Value), "current value")
	})
}
