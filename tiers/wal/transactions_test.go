package wal

import (
	"fmt"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// sendIn buffers ten records of the transaction with the given serial.
func (r *rig) sendIn(l *Log, serial, sequence int32) *Pending {
	r.Helper()
	b := producer(sequence)
	b.Transactional = true
	data, h := build(b, "a")
	p, err := l.AppendTransactional(r.Context(), data, h, serial)
	r.must(err)
	return p
}

// ending describes a transaction in both test partitions, whose group offset is its serial.
func ending(serial int32, commit bool) Ending {
	return Ending{
		Marker:     local.Marker{ProducerID: 9, Epoch: 1, CoordinatorEpoch: serial, Commit: commit},
		Partitions: []tiers.PartitionID{switched(0).ID, switched(1).ID},
		Offsets:    map[string][]GroupOffset{"g": {{Partition: switched(0).ID, Gen: 1, Offset: tiers.Offset(serial)}}},
	}
}

func (r *rig) wantTransactions(l *Log, want string) {
	r.Helper()
	s := l.Status()
	aborted, err := l.Aborted(s.Start, s.End, s.Start)
	if got := fmt.Sprintf("stable %d, end %d, aborted %v", s.End-s.Unstable, s.End, aborted); err != nil || got != want {
		r.Fatalf("%s (%v), want %s", got, err, want)
	}
}

func TestOutcomeIsUnknownUntilTheBucketHasIt(t *testing.T) {
	withLevel2(t, func(r *rig) {
		r.Ack = AckCommit
		w := r.start()
		l := r.lead(w, switched(0))
		r.lead(w, switched(1))
		r.acked(r.sendIn(l, 1, 0), 100)
		time.Sleep(time.Second)
		hold := make(chan struct{})
		r.bucket.Add(memory.Fault{Key: indexPrefix, Hold: hold})
		r.must(w.EndTransaction(r.Context(), ending(1, true)))
		if got, err := l.Outcomes(110); err == nil {
			r.Errorf("the outcomes are %v before the commit log has them", got)
		}
		close(hold)
		time.Sleep(time.Second)
		if got, err := l.Outcomes(110); fmt.Sprint(got) != "[{9 true 110}]" {
			r.Errorf("the outcomes are %v: %v", got, err)
		}
	})
}

func TestSEALW6TransactionEndsOnce(t *testing.T) {
	withLevel2(t, func(r *rig) {
		w := r.start()
		l := r.lead(w, switched(0))
		r.lead(w, switched(1))
		r.acked(r.sendIn(l, 1, 0), 100)
		r.wantTransactions(l, "stable 100, end 110, aborted []")
		late, before := r.sendIn(l, 1, 10), w.snapshot().seq
		if r.must(w.EndTransaction(r.Context(), ending(1, false))); w.snapshot().seq != before+1 {
			r.Errorf("the abort took %d entries", w.snapshot().seq-before)
		}
		r.rejected(late, tiers.InvalidTxnState)
		r.acked(r.sendIn(l, 2, 10), 111)
		r.must(w.EndTransaction(r.Context(), ending(2, true)))
		r.acked(r.sendIn(l, 3, 20), 122)
		r.must(w.EndTransaction(r.Context(), ending(1, false))) // repeated
		for range 2 {                                           // from the commit log, and then from a checkpoint
			w = r.loseMachine(w)
			l = r.lead(w, switched(0))
			r.wantTransactions(l, "stable 122, end 132, aborted [{9 100 110 0}]")
			if stable := l.StableBelow(121); stable != 111 {
				r.Errorf("below the commit marker, the last stable offset is %d", stable)
			}
			for at, want := range map[tiers.Offset]string{110: "[{9 false 110}]", 111: "[]", 121: "[{9 true 121}]"} {
				if got, err := l.Outcomes(at); err != nil || fmt.Sprint(got) != want {
					r.Errorf("the outcomes at offset %d are %v (%v), want %s", at, got, err, want)
				}
			}
			if got := w.index.offsets.groups["g"][switched(0).ID].Offset; got != 2 {
				r.Errorf("the group offset is %d", got)
			}
			records, err := l.Read(r.Context(), ReadRequest{From: 110, End: 111, MinOne: true})
			if h, _ := batch.Parse(records); err != nil || !h.Control() || h.BaseOffset != 110 || !batch.VerifyCRC(records) {
				r.Errorf("the marker is %+v (%v)", h, err)
			}
		}
	})
}

// The entry with an abort marker is lost, and the producer's next transaction commits.
func TestLostMarkerIsReplacedByAnAbort(t *testing.T) {
	withLevel2(t, func(r *rig) {
		w := r.start()
		l := r.lead(w, switched(0))
		r.lead(w, switched(1))
		r.acked(r.sendIn(l, 1, 0), 100)
		before := len(r.puts(indexPrefix))
		r.must(w.EndTransaction(r.Context(), ending(1, false)))
		r.acked(r.sendIn(l, 2, 10), 111)
		r.must(w.EndTransaction(r.Context(), ending(2, true)))
		crash(w)
		r.must(r.bucket.Delete(r.Context(), r.puts(indexPrefix)[before].Key))
		rec, err := Recover(r.Context(), r.bucket)
		r.must(err)
		rec.Repair(switched(0).ID, 100)
		r.must(rec.Save(r.Context(), r.bucket, r.claim.Add(1)))
		r.wantTransactions(r.lead(r.loseMachine(w), switched(0)), "stable 122, end 122, aborted [{9 100 110 0}]")
	})
}
