package partition

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// TestGoldenPath follows a partition from its first classic record to a rebuild on an empty disk.
func TestGoldenPath(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		goldenSwitch(r)
		goldenTiering(r)
		goldenRebuild(r)
	})
}

func goldenSwitch(r *sealRig) {
	r.lead(0, nodeA, nodeB, nodeC)
	r.writeSegments(40, 80)
	r.lead(2, nodeA, nodeB, nodeC)
	r.write(100)
	r.wantLog("{0:0, 2:80}", 0, 100)
	r.equal(r.listOffsets(LatestTiered), "[-1]")

	r.a.w.config.Local.SegmentBytes = 2 * int64(len(r.batchAt(100, 3)))
	r.switchTo(seal.Pending)
	r.equal(r.a.View().Epoch, 3)
	wantKind(r.t, r.a.append(one("late"))[0].err, tiers.NotLeader)
	r.equal(r.a.localBases(), "[0 40 80 100]")

	r.advance()
	r.equal(r.a.id.Seal, "{phase-1 100 3 {0:0, 2:80} []}")
	r.equal(r.a.id.Seal.RecordedEpoch(), 2)
	r.equal(r.walRange(), "[100,100)")
	r.equal(r.first.rows.start, 0)

	r.write(130)
	r.equal(r.walRange(), "[100,130)")
	r.equal(r.a.wal.Status().Prunable, 110)
	r.equal(r.ready(), false)

	r.a.runOnly("copy")
	r.equal(r.uploaded(), "[0,40){0:0} [40,80){0:40} [80,100){2:80}")
	r.equal(r.listOffsets(LatestTiered), "[99]")

	for _, m := range r.nodes {
		m.runOnly("consolidate")
	}
	r.equal(r.a.localBases(), "[0 40 80 100 120]")
	r.equal(r.b.localBases(), "[0 100]")

	old := r.a.wal
	r.advance()
	r.equal(r.a.View().Epoch, 4)
	r.equal(r.phase(), seal.Phase2)
	wantKind(r.t, old.Prune(r.t.Context(), 110, 0), tiers.StaleFence)
	for _, m := range r.nodes {
		r.equal(m.localLog(), switchedLineage+" [0,130)")
	}
}

func goldenTiering(r *sealRig) {
	r.a.runOnly("prune")
	r.equal(r.walRange(), "[100,130)")

	r.a.runOnly("copy", "prune")
	r.equal(r.walRange(), "[120,130)")

	r.a.reconfigure(func(c *Retention) { c.Local.Bytes = int64(len(r.batchAt(120, 3))) })
	r.a.mustRetain()
	r.equal(r.listOffsets(Earliest, EarliestLocal, Latest, LatestTiered, EarliestPendingUpload), "[0 120 130 119 120]")

	r.first.rows.fault = func(op string) (bool, error) {
		if op == "delete-started" {
			r.equal(r.first.rows.start, 40)
		}
		return false, nil
	}
	r.a.reconfigure(func(c *Retention) { c.Total.Age = time.Hour - 50*time.Millisecond })
	r.a.mustRetain()
	r.wantReadError(r.a, 10, tiers.OffsetOutOfRange)
	res, err := r.a.Read(r.t.Context(), readAt(50))
	r.must(err)
	r.equal(res.Remote, true)
	r.equal(r.listOffsets(Earliest), "[40]")
}

func goldenRebuild(r *sealRig) {
	const lineage = "{0:40, 2:80, 3:100}"
	old := r.a.driven
	r.appoint(5, nodeC)
	for _, n := range r.replicas() {
		r.crash(n, emptyDisk)
	}
	r.equal(r.c.localLog(), lineage+" [120,120)")
	r.equal(r.c.jobIndex("prune"), -1)
	r.wantReadError(r.c, 0, tiers.OffsetOutOfRange)
	r.wantLog(lineage, 40, 130)

	wantKind(r.t, old.wal.Prune(r.t.Context(), 130, 40), tiers.StaleFence)
	late := old.startTrim(80)
	old.runOnly("start.raise")
	r.equal((<-late).err != nil, true)
	r.c.mustRetain()
	for _, m := range r.nodes {
		m.runAll()
		r.equal(m.localLog(), lineage+" [120,130)")
	}
	r.equal(r.first.rows.start, 40)
	r.equal(r.listOffsets(LatestTiered), "[119]")
	r.equal(r.uploaded(), "[40,80){0:40} [80,100){2:80} [100,120){3:100}")
	r.equal(r.walRange(), "[120,130)")
	r.wantLog(lineage, 40, 130)
}

func TestLeaderFailsWhileSealing(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.lead(0, nodeA, nodeB)
		r.write(10)
		r.a.must(txn(0, "undecided"))
		r.must(r.transition((*seal.Partition).Begin))
		r.assume(nodeA)
		r.equal(r.ready(), false) // B lacks the transaction and its abort marker
		r.assume(nodeB)
		r.sync(nodeB)
		late, ready := r.a.Proposal()
		r.equal(ready, true)

		r.lead(2, nodeB)
		wantKind(r.t, r.transition(accepting(late)), tiers.FencedLeaderEpoch)
		wantKind(r.t, r.a.append(one("late"))[0].err, tiers.NotLeader)
		r.advance()
		r.equal(r.b.id.Seal, "{phase-1 12 2 {0:0, 1:11} []}")
		committed := readAt(0)
		committed.Isolation = ReadCommitted
		res, err := r.b.Read(r.t.Context(), committed)
		r.must(err)
		r.equal(len(values(r.t, res.Records)), 12)
		r.equal(len(res.Aborted), 1)
	})
}

// An append to a pending partition waits, and is written by the owner that ends the wait.
func TestPendingSwitchHoldsAppends(t *testing.T) {
	for _, outcome := range []string{"seal", "abort", "fence", "timeout"} {
		withSealRig(t, func(r *sealRig) {
			r.forked(100)
			r.switchTo(seal.Pending)
			w, ctx := r.a.w, r.t.Context()
			r.a.end()
			o := w.open()
			defer func() { w.close(o) }()
			result := make(chan error, 1)
			go func(o *Owner) {
				_, err := o.Append(ctx, AppendRequest{Batch: build(batch.Builder{ProducerID: -1}, r.origin, "held"), All: true})
				result <- err
			}(o)
			synctest.Wait()
			r.equal(len(result), 0)
			p, _ := o.Proposal()
			transition, lineage := accepting(p), switchedLineage
			switch outcome {
			case "fence":
				o.Fence(tiers.E(tiers.StaleFence, "", "", "the node was replaced"))
				synctest.Wait()
				r.equal(len(result), 1)
				fallthrough
			case "timeout":
				wantKind(r.t, <-result, tiers.NotLeader)
				r.equal(o.View().LogEnd, 100)
				return
			case "abort":
				transition, lineage = (*seal.Partition).Abort, "{0:0, 2:80, 4:100}"
			}
			r.must(r.transition(transition))
			next, err := o.Succeed(ctx, r.identity(nodeA), w.config, w.deps(NewPool(1)))
			r.must(err)
			o = next
			r.must(<-result)
			r.equal(o.View().Lineage, lineage)
			r.equal(readAll(r.t, o, ReadCommitted)[100], "held")
			r.equal(w.wal.Has(w.id.ID, w.id.Gen), outcome == "seal")
		})
	}
}

func TestRetryAcrossTheSealIsDeduplicated(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.switched()
		c := r.a.append(r.batchAt(90, 2))[0]
		r.must(c.err)
		r.equal(c.result.Base, 90)
		r.equal(r.walRange(), "[100,100)")
	})
}

func TestFollowerOpensBeforeTheWALExists(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.lead(2, nodeA, nodeB)
		r.write(100)
		r.switchTo(seal.Pending)
		p, _ := r.a.Proposal()
		r.must(r.transition(accepting(p)))
		r.assume(nodeB)
		r.b.runAll()
		r.equal(r.b.View().LogEnd, 100)
		r.equal(r.b.localLog(), "{2:0} [0,100)")
		r.assume(nodeA)
		r.write(110)
		r.lead(4, nodeB) // a second registration must not create the WAL again
		r.wantLog("{2:0, 3:100}", 0, 110)
	})
}

func TestPhase1HoldsSegmentsForFollowers(t *testing.T) {
	for _, release := range []string{"caught up", "phase 2", "byte limit"} {
		withSealRig(t, func(r *sealRig) {
			r.a.w.config.SwitchHoldBytes = 1 << 20
			r.forked(100)
			r.switchTo(seal.Phase1)
			r.a.runOnly("copy")
			r.a.evictUploaded()
			r.equal(r.a.on(), 0) // the positions of the followers are unknown
			for _, n := range []tiers.NodeID{nodeB, nodeC} {
				r.assume(n)
				r.must(r.sendFetch(n, 1).err)
			}
			r.a.evictUploaded()
			r.equal(r.a.on(), 50) // both need offset 80
			switch release {
			case "caught up":
				r.sync(nodeB, nodeC)
			case "phase 2":
				r.advance()
			default:
				r.a.configure(func(c *Config) { c.SwitchHoldBytes = 100 })
			}
			r.a.evictUploaded()
			r.equal(r.a.on(), 100)
		})
	}
}

// In phase 1 a replica loses only its diverging tail, and fetches nothing beyond the seal.
func TestPhase1TruncatesInsteadOfRecreating(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.forked(120)
		r.switchTo(seal.Phase1)
		r.writeSegments(130)
		end, err := r.a.EpochEnd(tiers.NoEpoch, 1)
		r.must(err)
		r.equal(end, EpochEnd{Epoch: 0, End: 80})
		r.assume(nodeB)
		r.equal(r.b.localLog(), "{0:0} [0,80)")
		r.sync(nodeB)
		r.equal(r.b.localLog(), "{0:0, 2:80} [0,100)")
		r.a.runOnly("insync")
		r.equal(r.first.rows.inSync, "[1 2]")
		r.lead(4, nodeB, nodeA)
		r.equal(r.a.localLog(), switchedLineage+" [0,130)")
		r.switchTo(seal.Phase2)
		r.wantLog(switchedLineage, 0, 130)
	})
}

func TestLaterLeadersKeepTheLineage(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.switched()
		r.writeSegments(150)
		r.lead(5, nodeA)
		r.writeSegments(160)
		r.appoint(6, nodeA)
		r.crash(nodeA, (*mem.FS).KillCopy)
		r.equal(r.a.localLog(), switchedLineage+" [0,160)")
		r.equal(r.listOffsets(LatestTiered), "[99]")
		r.wantLog(switchedLineage, 0, 160)
	})
}
