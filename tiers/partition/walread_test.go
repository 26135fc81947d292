package partition

import (
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/read"
)

func TestFetchContinuesInTheWAL(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.switched()
		r.write(140)
		r.a.runAll()
		r.write(150)
		r.equal(r.a.View().LocalLogEnd, 140)
		r.equal(r.readFrom(r.a, 135), 150)
		r.wantReadError(r.a, 151, tiers.OffsetOutOfRange)
	})
}

func TestListOffsetsOfASealedPartition(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.switched()
		r.a.evictUploaded()
		r.writeSegments(120)
		r.write(140)
		r.a.trim(40)
		r.write(150)
		r.equal(r.a.localLog(), "{0:40, 2:80, 3:100} [100,140)")
		r.equal(r.walRange(), "[120,150)")
		r.equal(r.listOffsets(Earliest, EarliestLocal, Latest, LatestTiered, EarliestPendingUpload), "[40 100 150 119 120]")
	})
}

func TestCrossingSegmentIsCapped(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.crossing()
		r.a.evictUploaded()
		r.equal(r.a.on(), 100)
		r.equal(r.listOffsets(MaxTimestamp, r.origin+105), "[99 -1]")
		r.write(130)
		r.equal(r.readFrom(r.a, 95), 100)
		r.wantLog("{2:0, 5:100}", 0, 130)
	})
}

func TestReadOfACrossingSegmentIsRevalidated(t *testing.T) {
	for kind, change := range map[tiers.Kind]func(*sealRig){
		tiers.NotLeader:        (*sealRig).advance,
		tiers.OffsetOutOfRange: func(r *sealRig) { r.a.trim(100) },
	} {
		withSealRig(t, func(r *sealRig) {
			r.crossing()
			r.a.evictUploaded()
			r.write(130)
			o := r.a.Owner
			v, drop := o.pinned()
			defer drop()
			res, err := o.reader.ReadUnder(r.t.Context(), &v.log, read.Request(readAt(95)))
			r.must(err)
			r.equal(read.NextAfter(res.Records, 0), 100)
			change(r)
			wantKind(r.t, o.reader.Validate(&v.log, read.Request(readAt(95)), res), kind)
			r.equal(r.readFrom(r.a, 100), 130)
		})
	}
}

// Lookups give the same results before and after consolidation, and ignore deleted records.
func TestTimestampLookupInTheWAL(t *testing.T) {
	for start, want := range map[tiers.Offset]string{
		0:   "[102 85 100 102 102 -1]",
		101: "[102 101 101 102 102 -1]",
		103: "[107 103 103 104 107 -1]",
		110: "[-1 -1 -1 -1 -1 -1]",
	} {
		withSealRig(t, func(r *sealRig) {
			r.switched()
			r.a.evictUploaded()
			at := r.origin
			for _, ts := range [][2]int64{{200, 210}, {900, 300}, {500, 400}, {10, 700}, {700, 600}} {
				r.a.must(dates(r.t, batch.Codec(0), at+ts[0], at+ts[1]))
			}
			r.trimTo(start)
			r.equal(r.a.View().LocalLogEnd, 100)
			for range 2 {
				r.equal(r.listOffsets(MaxTimestamp, at+85, at+100, at+450, at+650, at+901), want)
				r.a.runAll()
			}
		})
	}
}
