package simulation

// The late nodes of missedrollback_test.go, if the bucket has also lost the objects with which they would compare their
// object-first records.

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
)

// loseObjectsWith deletes the WAL objects and the segments that have some text, and prevents their repair.
func (w *world) loseObjectsWith(text string) (allowRepair func()) {
	allowRepair = nodePair{world: w}.holdPuts(remote.TopicsPrefix)
	for _, key := range append(w.bucket.Keys("wal/data/"), w.bucket.Keys(remote.TopicsPrefix)...) {
		if content, _ := w.bucket.Bytes(key); bytes.Contains(content, []byte(text)) && !strings.HasSuffix(key, ".meta") {
			w.must(w.bucket.Delete(w.ctx, key))
		}
	}
	return allowRepair
}

func (w *world) awaitCopies(text string, machines ...*machine) {
	w.await("the copies", func() bool {
		return !slices.ContainsFunc(machines, func(m *machine) bool { return !m.stores(text) })
	})
}

// uploadWAL leaves the records of p in a segment, and no longer in the WAL.
func (w *world) uploadWAL(p *partition) {
	w.leaderOf(p).upload(p)
	w.await("the release of the WAL", func() bool {
		v := w.awaitLeader(p).View()
		return v.WAL.Start == v.LogEnd
	})
}

// The late replica has "the only copy" at offset 1, and the others have "later" there.
func TestReusedOffsetsAreSetAsideAlthoughTheirObjectsAreLost(t *testing.T) {
	for name, c := range map[string]struct {
		later  int
		upload bool
		sudden bool // the stamps do not show the rollback
		alone  bool // the late replica leads, and cannot ask another
	}{
		"the WAL index refutes them":     {later: 2, sudden: true, alone: true},
		"the row's checksum":             {later: 1, upload: true, alone: true},
		"it despite the stamps":          {later: 1, upload: true, sudden: true, alone: true},
		"the leader's disk":              {later: 2, upload: true},
		"that disk despite the stamps":   {later: 2, upload: true, sudden: true},
		"nothing proves or refutes them": {later: 2, upload: true, alone: true},
	} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, late, leader, third *machine) {
				p, later := w.createOn("wal", settings{"diskless.enable": "true"}, leader, third, late), numbered("later", c.later)
				w.produce(p, "first")
				w.sleep(lease) // for the replicas
				older := w.stores().clone()
				w.produce(p, "the only copy")
				w.awaitCopies("the only copy", late)
				if !c.sudden {
					w.sleep(lease)
				}
				w.rollBackAllBut(late, older)
				if c.sudden {
					w.restoreDatabase(older.database)
				}
				w.startNodes(leader, third)
				for _, value := range later {
					w.produce(p, value)
				}
				w.awaitCopies(later[c.later-1], leader, third)
				if c.upload {
					w.uploadWAL(p)
				}
				defer w.loseObjectsWith(later[0])()
				if c.alone {
					w.crashNodes(leader, third)
					w.sleep(2 * lease)
				}
				w.startNodes(late)
				w.wantSetAside(late, "the only copy")
			})
		})
	}
}

// The late replica has the first half of a lost segment, which a checksum cannot prove.
func TestLeadersDiskProvesUnchangedObjectFirstRecords(t *testing.T) {
	directed(t, func(w *world, late, leader, third *machine) {
		p := w.createOn("wal", settings{"diskless.enable": "true"}, leader, third, late)
		w.produce(p, "unchanged")
		w.sleep(lease) // for the replicas
		older := w.stores().clone()
		w.sleep(lease) // for the stamps
		w.rollBackAllBut(late, older)
		w.startNodes(leader, third)
		w.produce(p, "later")
		w.uploadWAL(p)
		defer w.loseObjectsWith("unchanged")()
		heal := all(w.net.Cut(late.name, leader.name), w.net.Cut(late.name, third.name))
		w.startNodes(late)
		w.sleep(lease)
		w.equal(late.offersRepair(p), false)
		heal()
		w.await("the compared log", func() bool { return late.offersRepair(p) })
		w.equal(late.glob("*-0.before-*"), []string(nil))
	})
}

// Every disk is from after the rollback point, so no replica can vouch for another, and no offset was reused.
func TestNewerDisksKeepTheRecordsOfALostObject(t *testing.T) {
	for _, c := range []struct{ upload, ahead bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			directed(t, func(w *world, a, b, third *machine) {
				p, want := w.createOn("wal", settings{"diskless.enable": "true"}, a, b, third), []string{"lost object"}
				w.produce(p, want...)
				if c.upload {
					w.uploadWAL(p)
				}
				w.sleep(lease) // the bucket has everything so far
				older := w.stores().clone()
				if c.ahead {
					want = append(want, "lost commit")
					w.produce(p, want[1])
				}
				w.sleep(lease) // for the replicas and the stamps
				w.rollBackAllButDisks(older)
				allowRepair := w.loseObjectsWith("lost object")
				w.startNodes(w.machines...)
				w.sleep(2 * lease)
				allowRepair()
				if c.ahead {
					w.recoverWithNewDatabase()
				}
				w.wantRecords(p, atOffsets(0, want...))
				w.wantNothingSetAside()
			})
		})
	}
}

// The disk has only the second half of the lost segment, so nothing proves it.
func TestUnprovenLogThatIsAheadOfTheWALAwaitsARecovery(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("wal", settings{"diskless.enable": "true"}, a, b)
		w.produce(p, "trimmed")
		w.awaitCopies("trimmed", b)
		w.must(checked(b.broker().ReplicaByID(p.id().Topic, p.index))(w).Roll(w.ctx))
		w.produce(p, "lost object")
		w.uploadWAL(p)
		checked(w.awaitLeader(p).DeleteRecords(w.ctx, 1))(w)
		w.awaitEqual("the follower's start", func() any { return b.localStart(p) }, tiers.Offset(1))
		w.sleep(lease) // the bucket has everything so far
		older := w.stores().clone()
		w.produce(p, "lost commit")
		w.sleep(lease) // for the replicas and the stamps
		w.rollBackAllBut(b, older)
		allowRepair := w.loseObjectsWith("lost object")
		w.wipeNodes(a)
		w.startNodes(a, c)
		w.awaitLeader(p)
		w.startNodes(b)
		w.await("the follower's log", func() bool {
			o, err := b.broker().ReplicaByID(p.id().Topic, p.index)
			return err == nil && o.View().LocalLogEnd == 3
		})
		w.equal(b.offersRepair(p), false)
		allowRepair()
		w.recoverWithNewDatabase()
		w.wantRecords(p, atOffsets(1, "lost object", "lost commit"))
		w.wantNothingSetAside()
	})
}

func (w *world) rollBackAllButDisks(older stores) {
	w.killNodes((*mem.FS).KillCopy, w.machines...)
	w.bucket = older.bucket
	w.database.Store(older.database)
}

func (w *world) recoverWithNewDatabase() {
	for _, m := range w.machines {
		if m.running() != nil {
			w.stopNodes(m)
		}
	}
	w.database.Store(model.New(model.Options{}))
	w.applyRecover(w.newRecoverRun(nil))
	w.startNodes(w.machines...)
}

func (w *world) wantNothingSetAside() {
	for _, m := range w.machines {
		w.equal(m.glob("*-0.before-*"), []string(nil))
	}
}
