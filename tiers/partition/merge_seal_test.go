package partition

// The scenarios of the seal-aware rebuild, on merged segments.

import (
	"maps"
	"testing"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
)

// merge uploads and merges the leader's closed segments, and deletes the sources.
func (r *sealRig) merge() {
	r.t.Helper()
	m, result := r.nodes[r.leads], make(chan CompactionResult, 1)
	m.runAll()
	m.deps.Cleaner.Rewrites = r.first.rows
	m.step(func(s *state) {
		s.config.Merging, s.cleaner.deps = weeklyMerging(), m.deps.Cleaner
		s.cleaner.merger.Request(result)
	})
	m.serve(m.take("clean.merge"))
	r.must((<-result).Err)
	m.runAll()
}

func TestDivergedLeaderIsRecreatedFromAMergedPrefix(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.switched()
		r.merge()
		r.equal(r.uploaded(), "[0,100){0:0, 2:80}")
		producers := r.a.s.local.Producers().Snapshot()
		r.write(110)
		r.lead(5, nodeB)
		r.equal(r.b.localLog(), "{0:0, 2:80} [100,100)")
		r.equal(r.b.s.local.Producers().Snapshot(), producers)
		r.wantLog(switchedLineage, 0, 110)
	})
}

func TestMergeStopsAtTheSealAndKeepsTheAnchorOfTheWAL(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.switched()
		r.writeSegments(110, 120, 130)
		r.merge()
		r.equal(r.uploaded(), "[0,100){0:0, 2:80} [100,130){3:100}")
		r.write(140)
		r.crash(nodeC, emptyDisk)
		r.lead(5, nodeC)
		r.equal(r.c.localLog(), switchedLineage+" [130,130)")
		r.wantLog(switchedLineage, 0, 140)
	})
}

func TestMergeLeavesADiscardedTailBeyondTheSealAlone(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.crossing()
		r.advance()
		r.writeSegments(110, 130, 140, 150)
		r.merge()
		r.equal(r.uploaded(), "[0,50){2:0} [50,120){2:50, 3:100} [100,110){5:100} [110,130){5:110} [130,150){5:130}")
		r.lead(7, nodeB)
		r.wantLog("{2:0, 5:100}", 0, 150)
	})
}

func TestMergeDropsTheDiscardedTailThatItContains(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.forkedInBucket()
		r.writeSegments(110)
		r.merge() // the discarded tail ends after the log
		r.equal(r.uploaded(), "[0,120){0:0, 1:80} [50,110){0:50, 2:80, 4:100}")
		r.writeSegments(130, 140)
		r.merge()
		r.equal(r.uploaded(), "[0,140){0:0, 2:80, 4:100}")
		r.switchTo(seal.Phase2)
		r.a.evictUploaded()
		r.write(150)
		r.crash(nodeC, emptyDisk)
		wantKind(r.t, r.take(nodeC, r.sendFetch(nodeC, 1)), tiers.OffsetMoved)
		r.c.runAll()
		r.lead(7, nodeC)
		r.wantLog("{0:0, 2:80, 4:100, 5:140}", 0, 150)
	})
}

func TestUncleanElectionAndSealInsideAMergedSegment(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.forked(100)
		r.lead(3, nodeB)
		r.writeSegments(120)
		r.merge()
		r.equal(r.uploaded(), "[0,120){0:0, 1:80, 3:100}")
		rows := maps.Clone(r.first.rows.byID) // hidden until the seal, as in crossing
		clear(r.first.rows.byID)
		r.lead(4, nodeA)
		r.switchTo(seal.Pending)
		r.first.rows.byID = rows
		r.switchTo(seal.Phase2)
		r.write(130)
		r.lead(7, nodeB)
		r.wantLog("{0:0, 2:80, 5:100}", 0, 130)
	})
}
