package simulation

// An unclean election gives up no more than its dry run and the status have named (N14).

import (
	"fmt"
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

		w.must(a.admin().Reopen(w.ctx, "t", 0, true))
		w.sleep(time.Minute)
		w.must(containing(checked(a.conditions())(w), "offsets [2,3) of t-0 are unreadable",
			"node 3 has not started since the recovery", "start one with its ID"))
		w.startInTurn(2)
		checked(w.awaitLeader(p).Verify(w.ctx, 0, true))(w)
		w.wantValues(p, "old", "shared", "last")
	})
}
