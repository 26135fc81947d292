package partition

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

const vectorK = "k1=a k2=b k1=c k3=d | k2 k1=e k4=f |"

func TestCompactionKeepsSurvivorsAndExpiresTombstones(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		r.write(vectorK)
		if res := r.compact(); res.Replaced != 2 || res.Written != 1 || res.Superseded != 3 || res.Kept != 4 {
			r.t.Fatalf("first pass: %+v", res)
		}
		r.want(3, 4, 5, 6)
		time.Sleep(59 * time.Minute)
		r.restart()
		if res := r.compact(); res.Written != 0 {
			r.t.Fatalf("a pass before the delete horizon rewrote a segment: %+v", res)
		}
		time.Sleep(time.Minute)
		r.compact()
		r.want(3, 5, 6)
		r.wantNoGarbage()
		if v := r.o.View(); v.LogStart != 0 || v.LogEnd != 7 || (v.LocalLogStart == 7) != (r.tier == "remote") {
			r.t.Fatalf("watermarks: %+v", v.Watermarks)
		}
	})
}

func TestCompactionRespectsTheMinimumLag(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		r.config.Compaction.MinLag = time.Minute
		r.restart()
		r.write("k1=a k2=b k1=c k3=d |")
		time.Sleep(time.Minute)
		r.write("k2 k1=e k4=f |")
		r.compact()
		r.want(1, 2, 3, 4, 5, 6)
	})
}

func TestCompactionTakesRoundsWithASmallKeyMap(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		r.limits.MapBytes = 72 // two keys
		r.restart()
		r.write(vectorK)
		if round, err := r.o.ExplainCompaction(r.t.Context(), CompactionQuery{}); err != nil || round.End != 3 || round.Kept != 2 || round.Superseded != 1 {
			r.t.Fatalf("first round: %+v, %v", round, err)
		}
		r.want(0, 1, 2, 3, 4, 5, 6)
		r.compact()
		r.want(3, 4, 5, 6)
	})
}

func TestCleanerSchedule(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		r.limits.CheckInterval = 7 * time.Second
		r.restart()
		r.write(vectorK)
		time.Sleep(time.Minute)
		r.want(3, 4, 5, 6)
		r.write("k3=x |") // below the dirty ratio, also after a restart
		r.restart()
		time.Sleep(time.Minute)
		r.want(3, 4, 5, 6, 7)
		time.Sleep(time.Hour) // the delete horizon passes on an idle partition
		r.want(5, 6, 7)
		r.config.Compaction.MaxLag, r.config.Local.SegmentAge = time.Minute, time.Minute
		r.restart()
		r.write("k3=y")
		time.Sleep(80 * time.Second)
		r.want(5, 6, 8)
	})
}

func TestCleanerThrottle(t *testing.T) {
	onTier(t, "remote", func(r *cleanRig) {
		r.limits.BytesPerSecond = 100
		r.restart()
		r.write(vectorK)
		began := time.Now()
		res := r.compact()
		if got, want := time.Since(began), time.Duration(3*res.BytesBefore+res.BytesAfter)*time.Second/100; (got - want).Abs() > time.Second {
			r.t.Fatalf("the pass took %s, want %s", got, want)
		}
	})
}

func TestCleanerKeepsRecordsAndSequences(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		for codec := batch.None; codec <= batch.Zstd; codec++ {
			r.writeAs(batch.Builder{Codec: codec, ProducerID: -1}, fmt.Sprintf("x=1@9,a%d=v@5,b%[1]d@3,x=2@99", codec))
		}
		r.writeAs(batch.Builder{ProducerID: 5}, "x=3@1,x=4@1")
		r.write("_=keyless@1 =1@1 =2@1 x=@7 |")
		want := slices.DeleteFunc(r.records(), func(rec Record) bool { return len(rec.Key) < 2 && rec.Offset < 24 })
		if res := r.compact(); res.Keyless != 1 || fmt.Sprintf("%#v", r.records()) != fmt.Sprintf("%#v", want) {
			r.t.Fatalf("after %+v the records are %v, want %v", res, r.records(), want)
		}
		res, err := r.o.Read(r.t.Context(), readAt(20))
		r.must(err)
		if h, _ := batch.Parse(res.Records); h.ProducerID != 5 || h.Count != 0 || h.LastSequence() != 1 {
			r.t.Fatalf("the producer's last batch is %+v", h)
		}
	})
}

func TestCleanerTransactions(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		txn := func(sequence int32, script string, commit byte) {
			r.writeAs(batch.Builder{ProducerID: 1, Transactional: true, BaseSequence: sequence}, script)
			r.inject(batch.Builder{ProducerID: 1, Transactional: true, Control: true, BaseSequence: sequence + 1}, []Record{{Key: []byte{0, 0, 0, commit}, Value: make([]byte, 6)}})
			r.write("|")
		}
		txn(0, "a=1", 1)
		txn(1, "a=aborted", 0)
		txn(2, "b=1", 1)
		txn(3, "b=2", 1)
		for pass, markers := range []int64{0, 0, 2, 0} { // remove the records, stamp the markers, remove them
			if res := r.compact(); res.Tombstones != markers {
				r.t.Fatalf("pass %d: %+v", pass, res)
			}
			r.restart()
			r.want(0, 6)
			time.Sleep(time.Hour)
		}
		r.writeAs(batch.Builder{ProducerID: 2, Transactional: true}, "a=undecided")
		r.must(r.o.Roll(r.t.Context()))
		if res, err := r.o.ExplainCompaction(r.t.Context(), CompactionQuery{}); err != nil || res.End != 8 {
			r.t.Fatalf("with an open transaction: %+v, %v", res, err)
		}
	})
}

func TestCleanerDistantOffsets(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		r.write("a=1 a=2")
		var err error
		r.must(r.o.do(r.t.Context(), "skip", func(s *state) { err = s.local.SkipTo(3e9) }))
		r.must(err)
		r.write("b=1 b=2 |")
		r.compact()
		r.want(1, 3e9+1)
	})
}

func TestCleanerSurvivor(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		r.config.Compaction.ByTimestamp, r.config.Compaction.MinDirtyRatio, r.limits.CheckInterval = true, 0, 7*time.Second
		r.restart()
		r.write("a=1@50 a=2@40 b=1@5 b=2@5 |")
		time.Sleep(time.Minute)
		r.want(0, 3)
		r.write("a=3@45 b=3@6 |") // a clean record outranks a dirty one
		time.Sleep(time.Minute)
		r.want(0, 5)
		r.config.Compaction.ByTimestamp, r.config.Compaction.ByHeader = false, "version" // the negated timestamp
		r.restart()
		r.write("a=4@1 a=5@2 b=none |")
		r.compact()
		r.want(5, 6, 8) // the newest record stays although it is outranked
		r.write("c=1")
		r.compact()
		r.want(5, 6, 9)
	})
}

func TestEC2SurvivorIsRemovedLast(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		r.limits.MapBytes = 48 // one key for each round
		r.usePolicy(func(rec plugins.Record) (bool, error) { return string(rec.Value) == "drop", nil })
		r.write("a=keep a b=keep b=drop c=drop c d=keep |")
		r.compact()
		time.Sleep(time.Hour)
		r.compact()
		r.want(0, 1, 2, 3, 6)
	})
	onTier(t, "local", func(r *cleanRig) {
		r.config.Compaction.ByTimestamp = true
		r.restart()
		r.write("a@9 |")
		r.compact()
		time.Sleep(time.Hour)
		r.write("a=late@1 | b=1")
		r.compact()
		r.want(0, 2)
		r.compact()
		r.want(2)
	})
}

func TestEC4AndFailingPolicy(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		r.limits.MapBytes = 48 // one key at a time
		r.write(strings.Repeat("a=1,", 99) + "a=2 | b=1 |")
		for want, policy := range map[error]verdictFunc{
			plugins.ErrDropLimit: func(plugins.Record) (bool, error) { return true, nil },
			io.ErrNoProgress: func(rec plugins.Record) (bool, error) {
				if rec.Offset == 100 { // after it has decided the first segment
					return false, io.ErrNoProgress
				}
				return true, nil
			},
		} {
			r.usePolicy(policy)
			if _, err := r.o.Compact(r.t.Context()); !errors.Is(err, want) || len(r.records()) != 101 {
				r.t.Fatalf("got %v and %d records, want %v and all", err, len(r.records()), want)
			}
		}
		r.usePolicy(func(rec plugins.Record) (bool, error) { return rec.Offset < 100, nil })
		r.compact() // superseded records do not count towards the limit
		r.want(100)
	})
}

// A late commit into a hole skips no survivor.
func TestCompactedReaders(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		// Only a policy removes the newest record.
		r.usePolicy(func(rec plugins.Record) (bool, error) { return rec.Superseded || rec.Value == nil, nil })
		r.write("a=0@90 b=0@1 a=1@10 | c=0@20 b=1@30 c=1@40 | d=0@50 | d@99 |")
		r.compact()
		time.Sleep(time.Hour)
		r.compact()
		r.want(2, 4, 5)
		for committed, want := range []int{3, 3, 3, 2, 2, 1, 0, 0, 0} {
			group, got := strconv.Itoa(committed), 0
			r.must(r.rows.Advance(r.t.Context(), Fence{Gen: 1}, []Progress{{Group: group, Next: tiers.Offset(committed)}}))
			for more := true; more; {
				res, err := r.o.Poll(r.t.Context(), PollRequest{Group: group, Count: 1, MaxBytes: 1, Commit: true})
				r.must(err)
				got, more = got+len(res.Records), len(res.Records) > 0
			}
			if next, _ := r.rows.Progress(r.t.Context(), r.id.ID, 1, group); got != want || next != 8 {
				r.t.Errorf("from %d: %d records and progress %d, want %d and 8", committed, got, next, want)
			}
		}
		for ts, want := range map[int64]tiers.Offset{0: 2, 15: 4, 41: tiers.NoOffset, MaxTimestamp: 5, Earliest: 0, Latest: 8} {
			if at, err := r.o.ListOffset(r.t.Context(), ts, ReadCommitted, tiers.NoEpoch); err != nil || at.Offset != want {
				r.t.Errorf("timestamp %d: %+v, %v, want offset %d", ts, at, err, want)
			}
		}
		for _, hide := range []bool{false, true} {
			req := readAt(6)
			req.HideEmptyTail = hide
			if res, err := r.o.Read(r.t.Context(), req); err != nil || (len(res.Records) == 0) != hide {
				r.t.Errorf("the empty tail, hidden %t: %d bytes, %v", hide, len(res.Records), err)
			}
		}
		r.write("e=1")
		r.want(2, 4, 5, 8)
		for from := range tiers.Offset(9) {
			req := readAt(from)
			req.MaxBytes, req.HideEmptyTail = 1, from == 7
			if res, err := r.o.Read(r.t.Context(), req); err != nil || len(values(r.t, res.Records)) != 1 {
				r.t.Errorf("a fetch at %d returns no record although one is available: %v", from, err)
			}
		}
	})
}

func TestUnreadableIsNotEmpty(t *testing.T) {
	onTier(t, "remote", func(r *cleanRig) {
		r.write(vectorK)
		r.compact()
		r.must(r.bucket.Delete(r.t.Context(), r.rows.keysOf()[1]))
		_, err := r.o.Poll(r.t.Context(), PollRequest{Group: "g", Count: 9, MaxBytes: 99, Commit: true})
		if next, _ := r.rows.Progress(r.t.Context(), r.id.ID, 1, "g"); err == nil || next != tiers.NoOffset {
			r.t.Fatalf("without the segment's indexes: error %v, progress %d", err, next)
		}
	})
}
