package wal

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

func (r *rig) newest(kind string) string {
	keys := r.bucket.Keys(indexPrefix + kind)
	return keys[len(keys)-1]
}

func TestReplacedNodeAcknowledgesNothing(t *testing.T) {
	withRig(t, func(r *rig) {
		old := r.lead(r.start(), switched(0))
		r.write(old, "a")
		r.store = new(memoryStore)
		w := r.start()
		r.rejected(r.send(old, plain, "stale"), tiers.NotLeader)
		r.write(w.Attach(switched(0)), "b")
		r.must(r.bucket.FlipBit(r.newest("checkpoint"), 30)) // the replay passes through both generations
		r.wantLog(r.loseMachine(w).Attach(switched(0)), "100=a", "110=b")
	})
}

func TestOlderControlPlaneReusesNoOffset(t *testing.T) {
	withRig(t, func(r *rig) {
		w := r.start()
		r.write(r.lead(w, switched(0)), "a", "b")
		crash(w)
		r.store.entries = r.store.entries[:len(r.store.entries)-1]
		r.acked(r.send(r.lead(r.start(), switched(0)), plain, "c"), 120)
	})
}

func TestClaimThatStartsOver(t *testing.T) {
	withRig(t, func(r *rig) {
		r.claim.Store(7)
		w := r.start()
		r.write(r.lead(w, switched(0)), "a")
		crash(w)
		r.claim.Store(0)
		w = r.start()
		r.write(w.Attach(switched(0)), "b")
		r.wantLog(r.loseMachine(w).Attach(switched(0)), "100=a", "110=b")
	})
}

func TestCheckpointsBoundTheCommitLog(t *testing.T) {
	withRig(t, func(r *rig) {
		w := r.start()
		l := r.lead(w, switched(0))
		for _, v := range []string{"a", "b", "c", "d"} {
			r.write(l, v)
			time.Sleep(2 * checkpointInterval)
		}
		crash(w)
		if keys := r.bucket.Keys(indexPrefix); len(keys) != keptCheckpoints+1 || len(r.store.entries) > 0 {
			r.Fatalf("%q and %d stored entries", keys, len(r.store.entries))
		}
		r.must(r.bucket.FlipBit(r.newest("checkpoint"), 30))
		r.wantLog(r.loseMachine(w).Attach(switched(0)), "100=a", "110=b", "120=c", "130=d")
	})
}

func TestLossIsReportedAndLimited(t *testing.T) {
	for name, c := range map[string]struct {
		prefix     string
		nth        int
		covered    tiers.Offset
		incomplete bool
		lost       string
		log        []string
	}{
		"object":          {dataPrefix, 1, 100, false, "[[110,120)]", []string{"100=a", "110=", "120=c"}},
		"uploaded object": {dataPrefix, 1, 120, false, "[]", []string{"120=c"}},
		"commit":          {indexPrefix + "commit", 1, 100, true, "[[110,120)]", []string{"100=a", "110=", "120=c"}},
		"last commit":     {indexPrefix + "commit", 2, 100, true, "[[120,1073741944)]", []string{"100=a", "110=b", "120="}},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				w := r.start()
				r.write(r.lead(w, switched(0)), "a", "b", "c")
				crash(w)
				r.store = new(memoryStore)
				r.must(put(r.Context(), r.bucket, r.puts(c.prefix)[c.nth].Key, []byte("garbage")))
				if c.incomplete {
					_, err := r.open()
					r.wantKind(err, tiers.CorruptMessage)
				}
				for _, want := range []string{c.lost, "[]"} { // an accepted loss is not reported again
					rec, err := Recover(r.Context(), r.bucket)
					r.must(err)
					if lost := rec.Repair(switched(0).ID, c.covered); fmt.Sprint(lost) != want || (rec.Err() != nil) != (c.incomplete && want == c.lost) {
						r.Fatalf("lost %v, %v", lost, rec.Err())
					}
					r.must(rec.Save(r.Context(), r.bucket, r.claim.Add(1)))
				}
				r.wantLog(r.start().Attach(switched(0)), c.log...)
			})
		})
	}
}

func TestDeletedCommitLogIsDetected(t *testing.T) {
	withRig(t, func(r *rig) {
		r.write(r.lead(r.start(), switched(0)), "a")
		r.must(r.bucket.Delete(r.Context(), r.bucket.Keys(indexPrefix)...))
		if rec, err := Recover(r.Context(), r.bucket); err != nil || rec.Err() == nil {
			r.Fatal("no loss was reported:", err)
		}
	})
}

func TestNewerFormatIsFatal(t *testing.T) {
	for _, kind := range []string{"checkpoint", "commit"} {
		withRig(t, func(r *rig) {
			r.write(r.lead(r.start(), switched(0)), "a")
			raw, _ := r.bucket.Bytes(r.newest(kind))
			raw[4]++
			binary.BigEndian.PutUint32(raw[24:], remote.CRC32C(raw[:24]))
			r.must(put(r.Context(), r.bucket, r.newest(kind), raw))
			_, err := Recover(r.Context(), r.bucket)
			r.wantKind(err, tiers.UnsupportedVersion)
		})
	}
}

func TestCorruptBatchCostsOnlyItsExtent(t *testing.T) {
	withRig(t, func(r *rig) {
		w := r.start()
		a, b := r.lead(w, switched(0)), r.lead(w, switched(1))
		r.send(a, plain, "a")
		r.write(b, "b")
		r.must(r.bucket.FlipBit(r.puts(dataPrefix)[0].Key, 100))
		rec, err := Recover(r.Context(), r.bucket)
		r.must(err)
		r.must(rec.Verify(r.Context(), r.bucket))
		if lost := fmt.Sprint(rec.Repair(a.p.ID, 100), rec.Repair(b.p.ID, 100)); lost != "[[100,110)] []" {
			r.Fatal(lost)
		}
	})
}

func TestCleanStopWritesACheckpoint(t *testing.T) {
	withRig(t, func(r *rig) {
		w := r.start()
		r.write(r.lead(w, switched(0)), "a")
		r.must(w.Close(r.Context()))
		r.must(r.bucket.Delete(r.Context(), r.newest("commit")))
		r.wantLog(r.loseMachine(w).Attach(switched(0)), "100=a")
	})
}
