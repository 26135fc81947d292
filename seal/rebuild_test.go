package seal

import (
	"fmt"
	"testing"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// seg is a remote segment that begins with its lineage.
func seg(end tiers.Offset, lineage ...int) tiers.RemoteSegment {
	return tiers.RemoteSegment{Gen: 1, Base: tiers.Offset(lineage[1]), End: end, Epochs: lin(lineage...), State: tiers.CopyFinished, Size: 1}
}

// bucket holds the segments and an unpruned WAL that ends at 150.
func bucket(s State, segments ...tiers.RemoteSegment) Tiers {
	for i := range segments {
		segments[i].ID[0] = byte(i + 1)
	}
	x, err := remoteindex.New(tiers.PartitionID{}, 1, segments)
	if err != nil {
		panic(err)
	}
	return Tiers{State: s, WAL: Range{0, 150}, Remote: x}
}

func prefix(more ...tiers.RemoteSegment) Tiers {
	return bucket(sealed(3, 0, 0, 2, 80), append(more, seg(100, 0, 0, 2, 80))...)
}

// plans compares the plan for a log of the offsets [0, logEnd) with want.
func plans(t *testing.T, b Tiers, logEnd tiers.Offset, want string) {
	t.Helper()
	p, err := b.Plan(logEnd, logEnd > 0)
	got := fmt.Sprint([...]string{"resume", "reset", "rebuild"}[p.Action], " at ", p.At)
	if p.Action == Rebuild {
		got += fmt.Sprintf(" %s from [%d,%d) producers=%t", p.Lineage, p.Anchor.Base, p.Anchor.End, p.RestoresProducers())
	}
	if err != nil {
		got = err.Error()
	}
	equal(t, got, want)
}

func TestRebuildIgnoresADiscardedEpochBeyondTheSeal(t *testing.T) {
	plans(t, bucket(sealed(5, 2, 0), seg(50, 2, 0), seg(120, 2, 50, 3, 100)), 0, "rebuild at 100 {2:0} from [50,120) producers=false")
}

func TestRebuildIgnoresClassicRecordsBeyondTheSeal(t *testing.T) {
	plans(t, bucket(sealed(5, 2, 0), seg(50, 2, 0), seg(120, 2, 50)), 0, "rebuild at 100 {2:0} from [50,120) producers=false")
	plans(t, bucket(sealed(5, 2, 0), seg(120, 2, 0), seg(120, 5, 100)), 0, "rebuild at 120 {2:0, 5:100} from [0,120) producers=false")
}

func diverged(more ...tiers.RemoteSegment) Tiers {
	return bucket(sealed(3, 0, 0, 2, 80), append(more, seg(120, 0, 0, 1, 80))...)
}

func TestRebuildUsesTheSegmentInTheRecordedEpoch(t *testing.T) {
	plans(t, diverged(seg(100, 0, 50, 2, 80)), 0, "rebuild at 100 {0:0, 2:80} from [50,100) producers=true")
}

func TestRebuildTakesNoProducersFromBeyondTheSeal(t *testing.T) {
	plans(t, diverged(seg(120, 0, 50, 2, 80)), 0, "rebuild at 100 {0:0, 2:80} from [50,120) producers=false")
}

// A future log uses the same plan, and the result passes the check against its source.
func TestRebuiltFutureLogPassesTheCheck(t *testing.T) {
	b, current := diverged(seg(100, 0, 50, 2, 80)), replica(100, 0, 0, 2, 80)
	p, _ := b.Plan(tiers.NoOffset, false)
	equal(t, p.At, 100)
	current.Future = &Replica{Lineage: p.Lineage, LogEnd: p.At}
	keeps(t, b.State, current, true)
}

func TestRebuildInPhase1NeedsTheWholePrefix(t *testing.T) {
	for want, b := range map[string]Tiers{
		"rebuild at 100 {0:0, 2:80} from [50,100) producers=true": diverged(seg(100, 0, 50, 2, 80)),
		"offsets [[80,100)] are not in the bucket":                diverged(),
		"offsets [[80,90)] are not in the bucket":                 diverged(seg(100, 2, 90)),
	} {
		b.Phase = Phase1
		plans(t, b, 0, want)
	}
}

func TestHoleInThePrefixProtectsLocalRecordsAndTheWAL(t *testing.T) {
	b := bucket(sealed(3, 0, 0, 2, 80), seg(40, 0, 0), seg(100, 0, 50, 2, 80))
	plans(t, b, 70, "offsets [[40,50)] are not in the bucket")
	plans(t, b, 0, "rebuild at 100 {0:0, 2:80} from [50,100) producers=true")
	equal(t, b.PruneBound(), 40)
}

func TestConsolidatedReplicaResumesAtItsEnd(t *testing.T) {
	b, r := prefix(seg(120, 3, 100)), replica(140, 0, 0, 2, 80, 3, 100)
	r.RemoteEnd = 120
	keeps(t, b.State, r, true)
	plans(t, b, 140, "resume at 140")
	equal(t, b.PruneBound(), 120)
}

func TestReplicaThatEndsAtTheSealIsKept(t *testing.T) {
	keeps(t, prefix().State, replica(100, 0, 0, 2, 80), true)
	equal(t, prefix().PruneBound(), 100)
}

func TestWipedAndRecreatedReplicasGetTheSamePlan(t *testing.T) {
	wiped, _ := prefix().Plan(0, false)
	recreated, _ := prefix().Plan(tiers.NoOffset, true)
	equal(t, recreated, wiped)
	equal(t, wiped.Action, Rebuild)
}

func TestRebuildAfterPruningUsesTheSegmentBeforeTheWAL(t *testing.T) {
	for _, end := range []tiers.Offset{120, 130} {
		b := prefix(seg(end, 3, 100))
		b.WAL = Range{120, 140}
		plans(t, b, 0, fmt.Sprintf("rebuild at %d {0:0, 2:80, 3:100} from [100,%[1]d) producers=true", end))
		b.WAL.From = 135
		plans(t, b, 0, fmt.Sprintf("offsets [[%d,135)] are not in the bucket", end))
	}
}

func TestEmptyReplicaRebuildsAtTheSeal(t *testing.T) {
	plans(t, prefix(), 0, "rebuild at 100 {0:0, 2:80} from [0,100) producers=true")
}

func TestDiscardedSegmentCannotAnchorARebuild(t *testing.T) {
	plans(t, diverged(), 0, "offsets [[80,100)] are not in the bucket")
}

func TestExpiredPrefixNeedsNoAnchor(t *testing.T) {
	plans(t, Tiers{State: sealed(3, 2, 0), Start: 100, WAL: Range{0, 150}}, 0, "reset at 100")
}

func TestReplicaBelowTheCrossTierStartIsReset(t *testing.T) {
	plans(t, Tiers{State: sealed(3, 2, 0), Start: 150, WAL: Range{150, 150}}, 0, "reset at 150")
	plans(t, Tiers{State: sealed(3, 2, 0), Start: 150, WAL: Range{100, 150}}, 120, "reset at 150")
}

func TestReplicaAtTheSealResumesThere(t *testing.T) { plans(t, prefix(), 100, "resume at 100") }

func TestRebuiltLineageBeginsAtTheCrossTierStart(t *testing.T) {
	b := prefix()
	b.Start = 40
	plans(t, b, 0, "rebuild at 100 {0:40, 2:80} from [0,100) producers=true")
}

func TestNativePartitionIsResetToItsStart(t *testing.T) {
	plans(t, Tiers{Phase: Native, Start: 500, WAL: Range{500, 600}}, 0, "reset at 500")
}

func TestWALNeverStartsBelowTheSeal(t *testing.T) { equal(t, prefix().WALStart(), 100) }

func TestReplicaBeyondTheWALIsOutOfRange(t *testing.T) {
	b := Tiers{State: sealed(3, 2, 0)}
	plans(t, b, 100, "resume at 100")
	_, err := b.Plan(101, true)
	equal(t, tiers.KindOf(err), tiers.OffsetOutOfRange)
}

func TestPruningStopsAtDiscardedRecordsAndHoles(t *testing.T) {
	equal(t, bucket(sealed(5, 2, 0), seg(50, 2, 0), seg(120, 2, 50, 3, 100)).PruneBound(), 100)
	equal(t, prefix(seg(120, 3, 110)).PruneBound(), 100)
}

func TestDiscarded(t *testing.T) {
	for name, c := range map[string]struct {
		Tiers
		discarded int
	}{
		"foreign":                       {prefix(seg(120, 1, 80)), 1},
		"foreign beyond the WAL":        {prefix(seg(220, 2, 200)), 1},
		"only copy of its valid part":   {diverged(seg(100, 0, 50, 2, 80)), 0},
		"valid part served by another":  {diverged(seg(100, 0, 0, 2, 80)), 1},
		"the other copy is a duplicate": {bucket(sealed(5, 2, 0), seg(100, 2, 0), seg(120, 2, 0)), 0},
	} {
		if len(c.Diverged()) != 1 || len(c.Discarded()) != c.discarded {
			t.Errorf("%s: diverged %v, discarded %v", name, c.Diverged(), c.Discarded())
		}
	}
}
