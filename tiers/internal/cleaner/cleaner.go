package cleaner

import (
	"bytes"
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
)

// Never is the time of an event that is not scheduled. Times are milliseconds since 1970.
const Never = math.MaxInt64

// Segment is a closed range of the log that can only be replaced as a whole.
type Segment struct {
	Base, End    tiers.Offset
	Size         int64
	MaxTimestamp int64
	Local        bool // it is on local disk
	// Read calls visit for each batch in order. The bytes are valid only during the call.
	Read func(visit func(batch.Batch) error) error

	unchanged *Examined // set if the pass skips the segment
}

// Log is the cleanable prefix of a partition and the rules for one pass over it.
type Log struct {
	Name      tiers.TopicPartition
	Start     tiers.Offset
	Segments  []Segment // contiguous, below the last stable offset, at least one
	Lineage   tiers.Lineage
	Aborted   map[int64][]local.AbortedTxn // by producer ID, in offset order
	Producers map[int64]tiers.Offset       // the last offset of each active producer

	// Replicated makes a round keep the last record of every key. Up to MaxExcisable of those that it
	// would remove are listed in Round.Excisable, and the others count as Unreplicated.
	Replicated   bool
	MaxExcisable int
	// Follower keeps the records that an earlier record outranks. The leader may excise that record
	// before it sees them, and they are then its survivors.
	Follower bool

	// Uncompacted means that no record is superseded. Only the verdicts of a policy change anything.
	Uncompacted bool
	// Erasing omits the remote segments that hold only discarded records. See Pass.EraseKeys.
	Erasing bool
	// NewestEnd is the offset after the partition's newest record, which plain compaction keeps
	// (CMP-K13). It is 0 if there is none.
	NewestEnd tiers.Offset
	Seal      tiers.Offset // no rewrite merges across it (SEAL-P6); 0 in a classic partition

	GivenUp []batch.Header // undecodable batches whose records the pass removes

	MaxBatchBytes   int64 // after decompression; 0: batch.DefaultMaxDecompressed
	Now             int64
	ClockSkew       int64 // how much later than Now it may be, after a wait or while clocks disagree
	DeleteRetention int64
	KeepTombstones  bool // and transaction markers, because the trash may have the records that they end
	Survivor        Survivor

	Policy, Shadow plugins.Compactor // either may be nil; both need DecideAll
	MaxDropPercent int               // limits Policy (EC4)
	CountNewer     bool              // a policy needs plugins.Record.Newer
	DryRun         bool
	// CallEnds are the ascending ends of the real segments, if Segments has them as one. A pass ends a call of
	// the policy there, so a preview must too.
	CallEnds []tiers.Offset
	// Since is when Policy was activated. Unless it is 0, MaxDropPercent spares records that came of age later.
	Since int64
	// ProtectedBy names a group that has not read the records from Protected on, so Policy cannot drop them yet.
	// It is empty if no group is protected.
	ProtectedBy string
	Protected   tiers.Offset
	// DropAborted removes aborted records from an uncompacted topic, where they would keep what Policy redacts.
	DropAborted bool

	// Key and Offset restrict a dry run to one key or record, unless they are nil. Explain receives
	// the decisions about the records that the dry run covers.
	Key     []byte
	Offset  *tiers.Offset
	Explain func(Decision)
}

// End returns the end of the cleanable range.
func (l *Log) End() tiers.Offset { return l.Segments[len(l.Segments)-1].End }

// abortedTxn returns the aborted transaction that a batch or marker belongs to.
func (l *Log) abortedTxn(h batch.Header) (local.AbortedTxn, bool) {
	if !h.Transactional() {
		return local.AbortedTxn{}, false
	}
	return txnAt(l.Aborted[h.ProducerID], h.BaseOffset)
}

// abortedAcross reports whether an aborted transaction begins below an offset, and ends at or after it.
func (l *Log) abortedAcross(at tiers.Offset) bool {
	for _, txns := range l.Aborted {
		if t, ok := txnAt(txns, at); ok && t.First < at {
			return true
		}
	}
	return false
}

// txnAt returns the one of a producer's transactions whose range has an offset.
func txnAt(txns []local.AbortedTxn, at tiers.Offset) (local.AbortedTxn, bool) {
	i, _ := slices.BinarySearchFunc(txns, at, func(t local.AbortedTxn, o tiers.Offset) int {
		return cmp.Compare(t.Last, o)
	})
	if i == len(txns) || txns[i].First > at {
		return local.AbortedTxn{}, false
	}
	return txns[i], true
}

func (l *Log) ignores(rec *batch.Record) bool {
	return l.Key != nil && (rec.Key == nil || !bytes.Equal(rec.Key, l.Key)) || l.Offset != nil && rec.Offset != *l.Offset
}

// Round is one round of a pass.
type Round struct {
	From, End tiers.Offset // the mapped range
	Counts                 // set by Decide
	Due       int64        // when another pass can remove more without new records, or Never

	// Excisable has the offsets of the records that count as removed, but that the caller must remove
	// with Log.Excise. It is empty unless the log is Replicated.
	Excisable []tiers.Offset

	log      *Log
	keys     *KeyMap
	shard    shard // the keys that are being mapped and decided
	decoder  *batch.Decoder
	rewriter batch.Rewriter
	marks    []marks // for each segment that starts below End
	calls    uint32  // of the policy

	ruleReport *plugins.RuleReport // set by DecideAll if the policy has rules
	findings   findings

	installed int  // the number of leading segments whose marks have taken effect
	applied   bool // all of them have, and so has the excision

	// Buffers of eachRecord.
	records [prefetchRecords]batch.Record
	hashes  [prefetchRecords]keyHash
}

const prefetchRecords = 64

// eachRecord visits the records of a batch with their key hashes, after prefetching their slots.
func (r *Round) eachRecord(b batch.Batch, visit func(*batch.Record, keyHash) error) (failed error) {
	if r.log.givenUp(b.Header) {
		return nil
	}
	n := 0
	flush := func() {
		r.keys.prefetch(r.hashes[:n])
		for i := 0; i < n && failed == nil; i++ {
			failed = visit(&r.records[i], r.hashes[i])
		}
		n = 0
	}
	err := r.decoder.Records(b.Bytes, func(rec batch.Record) bool {
		r.records[n], r.hashes[n] = rec, r.keys.hash(rec.Key)
		if n++; n == prefetchRecords {
			flush()
		}
		return failed == nil
	})
	if err != nil {
		return r.log.undecodable(b.Header, err)
	}
	flush()
	return failed
}

var errMapEnd = errors.New("the scan reached the end of the offsets in the compaction key map")

func (l *Log) newRound(keys *KeyMap, from tiers.Offset) *Round {
	return &Round{From: from, End: l.End(), Due: Never, log: l, keys: keys, shard: shard{0, hashSpace}, decoder: batch.NewDecoder(l.MaxBatchBytes)}
}

// Map starts a round with the dirty records at and after from. It overwrites keys.
func (l *Log) Map(keys *KeyMap, from tiers.Offset) (*Round, error) {
	keys.reset()
	r := l.newRound(keys, from)
	err := r.mapRange(from, r.End, true)
	if err == nil && l.Survivor.ranked() && keys.used > 0 {
		err = r.mapRange(l.Start, from, false) // a clean record can outrank a dirty one
	}
	return r, err
}

// mapRange offers the committed records of [from, end) to the key map. It lowers r.End to the first
// record whose key does not fit.
func (r *Round) mapRange(from, end tiers.Offset, insert bool) error {
	l := r.log
	if l.Uncompacted && !l.CountNewer {
		return nil
	}
	offer := func(rec *batch.Record, hash keyHash) error {
		if rec.Offset < from || rec.Offset >= end || rec.Key == nil || l.ignores(rec) || !r.shard.has(hash) {
			return nil
		}
		if !r.keys.offer(hash, rec.Offset, l.Survivor.rank(rec), insert) && insert {
			r.End, end = rec.Offset, rec.Offset
			return errMapEnd
		}
		return nil
	}
	for _, seg := range l.Segments {
		if max(seg.Base, from) >= min(seg.End, end) {
			continue
		}
		err := seg.Read(func(b batch.Batch) error {
			if b.BaseOffset >= end {
				return errMapEnd
			}
			if _, aborted := l.abortedTxn(b.Header); aborted || b.Control() || b.Next() <= from {
				return nil
			}
			return r.eachRecord(b, offer)
		})
		if err != nil && !errors.Is(err, errMapEnd) {
			return err
		}
	}
	return nil
}

// Find returns the offset, timestamp and key of the record at o, if the log has one.
func (l *Log) Find(o tiers.Offset) (rec batch.Record, found bool, err error) {
	i := slices.IndexFunc(l.Segments, func(s Segment) bool { return o < s.End })
	if i < 0 || o < l.Start {
		return rec, false, nil
	}
	err = l.Segments[i].Read(func(b batch.Batch) error {
		if b.Control() || o < b.BaseOffset || o > b.Last() {
			return nil
		}
		return batch.NewDecoder(l.MaxBatchBytes).Records(b.Bytes, func(r batch.Record) bool {
			if found = r.Offset == o; found {
				rec = batch.Record{Offset: o, Timestamp: r.Timestamp, Key: bytes.Clone(r.Key)}
			}
			return !found
		})
	})
	return rec, found, err
}
