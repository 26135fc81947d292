package partition

import (
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
)

func TestOversizedBatchesAreGivenUpOneByOne(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		large := "x=" + strings.Repeat("x", 2000)
		r.write("a=1 b=1")
		r.writeAs(batch.Builder{ProducerID: -1, Codec: batch.Gzip}, large+" "+large)
		r.write("a=2 |")
		r.config.MaxDecompressedBytes = 1000
		r.restart()
		r.must(r.o.AcceptLoss(r.t.Context())) // no pass has named a batch yet
		_, err := r.o.Compact(r.t.Context())
		for _, offsets := range []string{"[2,3)", "[3,4)"} {
			if err == nil || !strings.Contains(err.Error(), offsets) || !strings.Contains(err.Error(), "--accept-loss") {
				r.t.Fatalf("got %v, want an error that names %s and the remedy", err, offsets)
			}
			r.want(0, 1, 2, 3, 4)
			err = r.o.AcceptLoss(r.t.Context())
		}
		r.must(err)
		r.restart()
		r.want(1, 4)
		r.compact()
	})
}

func TestCorruptBatchThatStopsCompactionIsGivenUpAlone(t *testing.T) {
	onTier(t, "remote", func(r *cleanRig) {
		r.write("a=1 b=1 x=1 | a=2 |")
		row := r.finishedRows()[0]
		r.must(r.bucket.FlipBit(remote.SegmentKey(row), row.Size-2))
		if _, err := r.o.Compact(r.t.Context()); err == nil {
			r.t.Fatal("the pass ignored the corruption")
		}
		r.must(r.o.AcceptLoss(r.t.Context()))
		r.compact()
		r.want(1, 3)
	})
}

func TestRaisedLimitSavesOversizedBatches(t *testing.T) {
	onTier(t, "remote", func(r *cleanRig) {
		large := strings.Repeat("x", 2000)
		r.write("a=1")
		r.writeAs(batch.Builder{ProducerID: -1, Codec: batch.Gzip}, "x="+large+" y="+large)
		r.write("a=2 |")
		r.config.MaxDecompressedBytes = 1000
		r.restart()
		if _, err := r.o.Compact(r.t.Context()); err == nil || r.o.AcceptLoss(r.t.Context()) == nil {
			r.t.Fatal("a pass ignored an oversized batch")
		}
		// The first batch was given up but is still there, and the last pass failed at the second.
		r.config.MaxDecompressedBytes = 10_000
		r.must(r.o.Configure(r.t.Context(), r.config))
		if status, err := r.o.CompactionStatus(r.t.Context()); err != nil || status.Last.Err != nil {
			r.t.Errorf("the status still has the failure %v: %v", status.Last.Err, err)
		}
		r.must(r.o.AcceptLoss(r.t.Context()))
		r.compact()
		r.want(1, 2, 3)
	})
}
