package simulation

// An unclean election gives up no more than its dry run and the status have named (N14).

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// The first election has discarded the last node's records, and its winner has uploaded two others.
func TestDryRunOfAnElectionNamesTheBucketsLog(t *testing.T) {
	for own, want := range map[int]struct {
		bucketEnd tiers.Offset
		values    []string
	}{
		1: {3, []string{"old", "uploaded", "uploaded too"}},
		2: {0, append([]string{"old"}, numbered("own", 2)...)},
	} {
		t.Run(fmt.Sprint("own=", own), func(t *testing.T) {
			directed(t, func(w *world, a, _, c *machine) {
				p := w.createOld(settings{}, c, a)
				w.stopNodes(a)
				w.produce(p, numbered("own", own)...)
				w.failOver(p, a, c)
				w.produce(p, "uploaded", "uploaded too")
				w.uploadAll(p, 3)
				w.crashNodes(a)
				w.startInTurn(2)
				preview := checked(c.admin().PreviewUncleanElections(w.ctx, "t"))(w)
				w.equal(preview.Partitions[0].BucketEnd, int64(want.bucketEnd))
				w.must(c.electIn("t"))
				w.wantValues(p, want.values...)
			})
		})
	}
}

// The bucket is lost, and only the awaited node has the last record.
func TestAcceptingALossWithoutALeaderOnlyElects(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOld(settings{"diskless.enable": "true"}, a, b, c)
		backup := w.firstRound(a)
		w.produce(p, "shared")
		w.awaitCopies("shared", a, b, c)
		w.stopNodes(a, b)
		w.produce(p, "last")
		w.awaitCopies("last", c)
		w.crashNodes(c)
		w.bucket = memory.New()
		w.applyRecover(recoverOn(a, backup))
		w.own.setLost(false)
		w.startInTurn(0, 1)
		w.require(a.shows("partition-leaderless") && !a.shows("records-unreadable"), "the status hides the cause")
		w.require(len(a.broker().Damage()) > 0, "the metric hides the ranges")

		w.must(a.admin().Reopen(w.ctx, "t", 0, true))
		w.sleep(time.Minute)
		w.must(containing(checked(a.conditions())(w), "offsets [2,3) of t-0 are unreadable",
			"node 3 has not started since the recovery", "start one with its ID"))
		w.startInTurn(2)
		w.verifyDeeply(p)
		w.wantValues(p, "old", "shared", "last")
	})
}

// The leader is offline for another fault, behind which it lacks an upload.
func TestAcceptingALossSparesAnUnseenTailOfAStoppedReplica(t *testing.T) {
	var hook atomic.Pointer[func() error]
	directedAfter(t, intercepting(hookOpens(2, &hook)), func(w *world, a, b, _ *machine) {
		p, values := w.createOn("t", settings{"min.insync.replicas": "1"}, b, a), numbered("a", 20)
		w.produce(p, values[:15]...)
		w.stopNodes(b)
		w.awaitInSync(p, a)
		w.produce(p, values[15:]...)
		w.uploadAll(p, 20)
		epoch := p.row().Epoch
		w.crashNodes(a)
		w.loseUpload(0, epoch)
		hook.Store(new(func() error { return errors.New("another fault") }))
		w.startNodes(b)
		w.retry("the election", func() error { return containing(b.electIn("t"), "another fault") })
		hook.Store(nil)

		w.rejected(b.admin().Reopen(w.ctx, "t", 0, true), "a stopped replica may have the records")
		w.startNodes(a)
		w.retry("the repeated request", func() error { return b.admin().Reopen(w.ctx, "t", 0, true) })
		w.wantValues(p, values...)
	})
}

// The leader is offline for another fault, and finds its corrupt record only while it opens.
func TestAcceptingALossSparesAnUnseenRangeOfAStoppedReplica(t *testing.T) {
	var hook atomic.Pointer[func() error]
	directedAfter(t, intercepting(hookOpens(1, &hook)), func(w *world, a, b, _ *machine) {
		p := w.createOn("t", settings{"min.insync.replicas": "1"}, a, b)
		w.produce(p, "old")
		w.produce(p, "corrupt")
		w.produce(p, "last")
		w.awaitCopies("last", a, b)
		w.stopNodes(b)
		w.awaitInSync(p, a)
		w.crashNodes(a)
		a.corruptValue("corrupt")
		hook.Store(new(func() error { return errors.New("another fault") }))
		w.startInTurn(0)
		w.require(a.shows("partition-offline") && !a.shows("records-unreadable"), "the range is already known")
		hook.Store(nil)
		w.must(a.admin().Reopen(w.ctx, "t", 0, true))
		w.await("the report of the range", func() bool { return a.shows("records-unreadable") })
		w.startInTurn(1)
		w.verifyDeeply(p)
		w.wantValues(p, "old", "corrupt", "last")
	})
}

// The leader's disk has lost its tail, which the status shows. Behind that, the upload before the tail is lost too.
func TestAcceptingALossSparesASecondOneOfAStoppedReplica(t *testing.T) {
	for _, repeats := range []bool{false, true} {
		t.Run(fmt.Sprint("repeats ", repeats), func(t *testing.T) {
			directed(t, func(w *world, a, b, _ *machine) {
				p := w.createOn("t", settings{"min.insync.replicas": "1"}, a, b)
				w.produce(p, "old")
				w.produce(p, "uploaded")
				w.uploadAll(p, 2)
				w.produce(p, "shared")
				w.awaitCopies("shared", b)
				epoch := p.row().Epoch
				w.stopNodes(b)
				w.awaitInSync(p, a)
				w.must(a.configure(p, settings{"remote.log.copy.disable": "true"}))
				w.stopNodes(a)
				w.loseUpload(0, epoch)
				a.removeFiles(fmt.Sprintf("%020d.*", 2))
				w.dropTail(a, "old")
				w.startInTurn(0)
				w.must(containing(checked(a.conditions())(w), "without offsets [2,3)"))

				err := a.admin().Reopen(w.ctx, "t", 0, true)
				w.must(containing(err, "a stopped replica may have the records", "without offsets [1,3)"))
				if repeats {
					w.sleep(10 * time.Minute) // the node's own attempts fail for the first loss
					w.must(a.admin().Reopen(w.ctx, "t", 0, true))
					w.produce(p, "next")
					w.wantRecords(p, atOffsets(0, "old"), atOffsets(3, "next"))
					return
				}
				w.startInTurn(1)
				w.retry("the repeated request", func() error { return a.admin().Reopen(w.ctx, "t", 0, true) })
				w.wantValues(p, "old", "uploaded", "shared")
			})
		})
	}
}

// The leader has lost its first segment too, which the status has not shown.
func TestAcceptingALossOfTheTailTrimsNoEarlierHole(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.createOn("t", settings{"remote.storage.enable": "false", "min.insync.replicas": "1"}, a, b)
		w.produce(p, "first")
		w.must(w.awaitLeader(p).Roll(w.ctx))
		w.produce(p, "second")
		w.stopNodes(b)
		w.awaitInSync(p, a)
		w.produce(p, "tail")
		w.stopNodes(a)
		a.removeFiles(fmt.Sprintf("%020d.*", 0))
		w.dropTail(a, "second")
		w.startInTurn(0)
		w.must(a.admin().Reopen(w.ctx, "t", 0, true))
		w.must(containing(checked(a.conditions())(w), "offsets [0,1) of t-0 are unreadable"))

		w.startInTurn(1)
		w.verifyDeeply(p)
		w.wantValues(p, "first", "second")
	})
}
