package partition

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestReplayOfSmallSegmentsReadsAheadWithoutMetadata(t *testing.T) {
	onTier(t, "remote", func(r *cleanRig) {
		r.write(strings.Repeat("a=1 | ", 100))
		txn := batch.Builder{ProducerID: 1, Transactional: true}
		r.writeAs(txn, "a=aborted")
		txn.Control, txn.BaseSequence = true, 1
		r.inject(txn, []Record{{Key: make([]byte, 4), Value: make([]byte, 6), Timestamp: time.Now().UnixMilli()}})
		r.write("|")
		ahead := r.finishedRows()[80]
		requests := func(key string) int { return len(r.bucket.Calls(memory.OpAny, key)) }
		records, metadata := requests(remote.SegmentKey(ahead)), requests(remote.MetaKey(ahead))
		for from := range tiers.Offset(101) {
			request := readAt(from)
			request.Isolation = ReadCommitted
			res, err := r.o.Read(r.t.Context(), request)
			r.must(err)
			synctest.Wait()
			if from == 60 && requests(remote.SegmentKey(ahead)) != records+1 {
				r.t.Error("read-ahead does not span 20 segments")
			}
			if from == 100 && len(res.Aborted) != 1 {
				r.t.Error("the aborted transaction is not listed")
			}
		}
		if requests(remote.MetaKey(ahead)) != metadata {
			r.t.Error("the replay read the metadata of a segment without transactions")
		}
	})
}

func TestVerifyChecksSegmentsConcurrently(t *testing.T) {
	onTier(t, "remote", func(r *cleanRig) {
		r.write(strings.Repeat("a=1 | ", 20))
		hold, done := make(chan struct{}), make(chan error)
		waiting := r.bucket.Add(memory.Fault{Key: ".log", Sticky: true, Hold: hold})
		go func() { _, err := r.o.Verify(r.t.Context(), 0, false); done <- err }()
		synctest.Wait()
		if waiting() != 20 {
			r.t.Errorf("%d of 20 segments are being checked", waiting())
		}
		close(hold)
		r.must(<-done)
	})
}
