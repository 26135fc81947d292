package simulation

// Replicas whose segments are shortened, corrupt or missing.

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	owner "github.com/strandline-io/strandline/tiers/partition"
)

// shortenings shorten a segment of two equal batches, in the second batch or before it.
var shortenings = map[string]func(size int64) int64{
	"short": func(size int64) int64 { return size / 2 },
	"torn":  func(size int64) int64 { return size - 7 },
}

// twoBatches creates a topic, and writes the first two of numbered("v", n) in a batch each.
func (w *world) twoBatches(replicas ...*machine) *partition {
	p := w.createOn("events", settings{"min.insync.replicas": "2"}, replicas...)
	w.produce(p, numbered("v", 2)...)
	return p
}

// resizeSegment resizes the only segment on m's disk.
func (m *machine) resizeSegment(to func(size int64) int64) {
	w, names := m.w, m.glob("*-0/h1/*.log")
	w.require(len(names) == 1, "%s has the segments %q", m.name, names)
	file := checked(m.currentDisk().OpenFile(names[0], os.O_RDWR, 0))(w)
	defer file.Close()
	w.must(file.Truncate(to(checked(file.Stat())(w).Size())))
}

// corruptSegment replaces the last bytes of the only segment with zeros.
func (m *machine) corruptSegment() {
	m.resizeSegment(shortenings["torn"])
	m.resizeSegment(func(size int64) int64 { return size + 7 })
}

func TestShortReplicaReturnsFirstAfterAnOutage(t *testing.T) {
	for name, to := range shortenings {
		t.Run(name, func(t *testing.T) {
			threeNodes(t, noUploadOnStop, func(w *world, a, b, c *machine) {
				w.stopNodes(c)
				p := w.twoBatches(a, b)
				w.retry("a recovery point", func() error {
					text, err := fsys.ReadFile(a.currentDisk(), "/data/recovery-point-offset-checkpoint")
					if err == nil && !strings.HasSuffix(string(text), " 2\n") {
						err = fmt.Errorf("the recovery points are %q", text)
					}
					return err
				})
				w.awaitHealthy(p)
				w.crashNodes(a, b)
				a.resizeSegment(to)
				w.startNodes(c) // a controller that drops b from the ISR as soon as a leads
				w.await("the end of both leases", func() bool { return c.onlineNodes() == 1 })
				w.startNodes(a)
				w.require(!a.inSync(p.row()), "%s went online as an in-sync replica: %+v", a.name, p.row())
				w.startNodes(b)
				w.awaitHealthy(p) // a leads again
				w.writeValues(p, "v 2")
				w.wantValues(p, numbered("v", 3)...)
			})
		})
	}
}

func TestLeaderWithACorruptSegmentIsRepairedByAFollower(t *testing.T) {
	twoNodes(t, noUploadOnStop, func(w *world, a, b *machine) {
		p := w.twoBatches(a, b)
		w.awaitHealthy(p)
		a.corruptSegment()
		w.wantValues(p, numbered("v", 2)...)
		w.awaitHealthy(p)
		w.stopNodes(b)
		w.wantValues(p, numbered("v", 2)...)
	})
}

func TestEligibleReplicaRestoresTheLastInSyncOne(t *testing.T) {
	twoNodes(t, noUploadOnStop, func(w *world, a, b *machine) {
		p := w.twoBatches(a, b)
		w.awaitHealthy(p)
		w.stopNodes(b, a)
		a.resizeSegment(shortenings["short"])
		w.startNodes(a, b)
		w.writeValues(p, "v 2")
		w.wantValues(p, numbered("v", 3)...)
	})
}

func TestLastInSyncReplicaLosesItsLogEnd(t *testing.T) {
	for name, replicas := range map[string]int{"short": 2, "torn": 1} {
		t.Run(name, func(t *testing.T) {
			twoNodes(t, noUploadOnStop, func(w *world, a, b *machine) {
				p := w.twoBatches(w.machines[:replicas]...)
				w.must(a.configure(p, settings{"min.insync.replicas": "1"}))
				w.stopNodes(b, a)
				a.resizeSegment(shortenings[name])
				w.startNodes(a, b)
				w.retry("the report of the loss", func() error {
					return containing(fmt.Sprint(a.admin().Ready(w.ctx)), "offsets [1,2)")
				})
				w.must(a.admin().Reopen(w.ctx, "events", 0, true))
				w.awaitHealthy(p)
				w.writeValues(p, "next")
				a.upload(p)
				got := w.connect(p).read(1, 1)
				if replicas == 1 {
					w.require(len(got) == 1 && got[0].Offset == 2, "after the gap: %+v", got)
				} else {
					w.require(len(got) == 2 && string(got[0].Value) == "v 1", "with the follower's record: %+v", got)
				}
			})
		})
	}
}

func TestVerifyChecksFollowers(t *testing.T) {
	twoNodes(t, noUploadOnStop, func(w *world, a, b *machine) {
		p := w.createOn("events", settings{"remote.storage.enable": "false", "segment.bytes": "1048576"}, b, a)
		// verify returns the findings on a, over all pages.
		verify := func(deep bool) (found admin.VerifiedFollower, err error) {
			for page := (admin.Verified{}); page.Next >= 0; {
				page, err = b.admin().Verify(w.ctx, "events", 0, admin.Verify{From: page.Next, Deep: deep})
				if err != nil {
					return found, err
				}
				w.require(len(page.Unreadable) == 0, "the leader reports %+v", page)
				for _, f := range page.Followers {
					w.equal(f.Node, a.id)
					found.Repairs, found.Notes = append(found.Repairs, f.Repairs...), append(found.Notes, f.Notes...)
					found.Problems = append(found.Problems, f.Problems...)
				}
			}
			return found, nil
		}
		intact := func() error {
			found, err := verify(true)
			if len(slices.Concat(found.Repairs, found.Problems, found.Notes)) > 0 {
				return fmt.Errorf("found %+v", found)
			}
			return err
		}
		w.produce(p, numbered("v", 2)...)
		a.corruptSegment()
		found := checked(verify(true))(w)
		w.require(len(found.Repairs) == 1 && strings.HasPrefix(found.Repairs[0], "[1,2)") && len(found.Problems) == 0,
			"found %+v", found)
		w.retry("an intact follower", intact)

		large := strings.Repeat("x", 600_000)
		for range 2 { // the second starts a segment
			w.writeValues(p, large)
		}
		restartWithout := func(pattern string) {
			w.awaitHealthy(p)
			w.stopNodes(a)
			for _, name := range a.glob(pattern) {
				w.must(a.currentDisk().RemoveAll(name))
			}
			w.startNodes(a)
			w.awaitHealthy(p)
		}
		restartWithout("*-0/h1/00000000000000000000.*")
		w.retry("the repair of the missing segment", func() error {
			found, _ := verify(false) // an error leaves no findings
			return containing(found.Repairs, "restored the missing local segment")
		})
		w.must(intact())
		w.crashNodes(a)
		w.startNodes(a)
		w.awaitHealthy(p)
		w.require(a.stores("v 0"), "the restored segment did not survive a crash")
		w.retry("an intact follower", intact)
		w.stopNodes(b)
		w.wantValues(p, "v 0", "v 1", large, large)
	})
}

func TestAbsentDataDirectoryDamagesNoSegment(t *testing.T) {
	singleNode.play(t, func(w *world) {
		w.start()
		m := w.machines[0]
		p := w.createOn("t", settings{"remote.storage.enable": "false"}, m)
		w.produce(p, "first")
		w.must(w.awaitLeader(p).Roll(w.ctx))
		w.stopNodes(m) // which closes the segment's file
		w.startNodes(m)
		leader := w.awaitLeader(p)
		mountAgain := renameDataDirectory(w, m)
		_, err := leader.Read(w.ctx, owner.ReadRequest{MaxBytes: 1, MinOne: true, CurrentEpoch: tiers.NoEpoch})
		mountAgain()
		w.rejected(err, "no such file")
		w.equal(len(leader.Damage()), 0)
		w.wantValues(p, "first")
	})
}
