package cleaner

// A request that compares a field or a header can match a key's survivor and not its other records.
// Removing only the survivor would bring an older value back, so all records of such a key go (CMP-K17).
// A first read of the log finds those keys. They are stored before the first rewrite, because a
// request that resumes may no longer find the survivor.

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/selection"
)

const (
	// contenderBytes is the size of an entry in a map that has just grown, and of its sorted hash.
	contenderBytes = 80 + 16
	// unreservedBytes suffices for most requests, which then interrupt no compaction pass.
	unreservedBytes = 1 << 20
)

// Budget is the memory that the key maps of a node share.
type Budget struct {
	Bytes   int64
	Reserve func(bytes int64) (release func(), _ error)
}

// settleKeys finds and stores the keys whose survivor matches, unless an earlier attempt has.
func (p *Pass) settleKeys(ctx context.Context, x *eraser, log *Log, end tiers.Offset, budget Budget) error {
	if err := x.loadKeys(ctx); err != nil || x.Survivors == nil || x.keys != nil {
		return err
	}
	p.Progress.Phase.Store("mapping")
	keys := x.Survivors.New()
	found, err := p.matchingSurvivors(x, newContenders(log, end, budget, keys))
	if err == nil && found {
		err = keys.Store(ctx)
	}
	keys.Close()
	if err != nil || !found {
		return err
	}
	if err := x.loadKeys(ctx); err != nil || x.keys != nil { // an earlier attempt's upload may have arrived first
		return err
	}
	return Waiting(log.Name, "the matching keys were deleted from the bucket, and are stored again")
}

// contender is the best matching record of a key.
type contender struct {
	rank   int64
	offset tiers.Offset
}

func (c contender) outranks(other contender) bool {
	return cmp.Or(cmp.Compare(c.rank, other.rank), cmp.Compare(c.offset, other.offset)) > 0
}

// contenders maps the keys of a range of hashes. If they exceed the budget, it halves the range, and
// a later read of the log covers the rest.
type contenders struct {
	log *Log
	end tiers.Offset
	out selection.KeyBuilder // receives the keys of each range

	best        map[selection.KeyHash]contender
	first, last uint64 // the range, by the first eight bytes of a hash

	budget  Budget
	bytes   int64  // that best may take
	release func() // nil until memory is reserved
}

func newContenders(log *Log, end tiers.Offset, budget Budget, out selection.KeyBuilder) *contenders {
	return &contenders{
		log: log, end: end, out: out, last: math.MaxUint64, budget: budget, bytes: min(budget.Bytes, unreservedBytes),
	}
}

func (m *contenders) close() {
	if m.release != nil {
		m.release()
	}
}

func (m *contenders) covers(key selection.KeyHash) bool {
	at := binary.BigEndian.Uint64(key[:])
	return m.first <= at && at <= m.last
}

func (m *contenders) contenderOf(rec *batch.Record) contender {
	if !m.log.Survivor.ranked() {
		return contender{offset: rec.Offset}
	}
	return contender{m.log.Survivor.rank(rec), rec.Offset}
}

// offer adds a matching record.
func (m *contenders) offer(rec *batch.Record) (err error) {
	key, c := m.out.Hash(rec.Key), m.contenderOf(rec)
	if best, ok := m.best[key]; m.covers(key) && (!ok || c.outranks(best)) {
		m.best[key] = c
	}
	switch {
	case int64(len(m.best)) <= max(m.bytes/contenderBytes, 1):
	case m.release == nil:
		m.bytes = min(m.budget.Bytes, int64(m.end-m.log.Start)*contenderBytes)
		m.release, err = m.budget.Reserve(m.bytes)
	default:
		m.last = m.first + (m.last-m.first)/2
		maps.DeleteFunc(m.best, func(key selection.KeyHash, _ contender) bool { return !m.covers(key) })
	}
	return err
}

// challenge removes the key of a record that outranks its best matching one.
func (m *contenders) challenge(rec *batch.Record) {
	if len(m.best) == 0 {
		return
	}
	key := m.out.Hash(rec.Key)
	if best, ok := m.best[key]; ok && m.contenderOf(rec).outranks(best) {
		delete(m.best, key)
	}
}

// matchingSurvivors appends the keys whose survivor among the committed records below m.end matches
// to m.out, and releases m's memory.
func (p *Pass) matchingSurvivors(x *eraser, m *contenders) (found bool, _ error) {
	defer m.close()
	for {
		if err := p.mapRange(x, m); err != nil {
			return false, err
		}
		hashes := slices.AppendSeq(make([]selection.KeyHash, 0, len(m.best)), maps.Keys(m.best))
		found, m.best = found || len(hashes) > 0, nil
		slices.SortFunc(hashes, func(a, b selection.KeyHash) int { return bytes.Compare(a[:], b[:]) })
		if err := m.out.Append(hashes); err != nil {
			return false, err
		}
		if m.last == math.MaxUint64 {
			return found, nil
		}
		m.first, m.last = m.last+1, m.last+1+(m.last-m.first) // the ranges are aligned powers of two
	}
}

// mapRange leaves the keys of m's range whose survivor matches in m.best.
func (p *Pass) mapRange(x *eraser, m *contenders) error {
	m.best = map[selection.KeyHash]contender{}
	err := p.eachBelow(m.log, m.end, func(rec *batch.Record, competes bool) error {
		verdict, err := x.judgeOnce(rec)
		switch {
		case err != nil || !competes:
			return err
		case verdict == selection.Matches:
			return m.offer(rec)
		}
		m.challenge(rec)
		return nil
	})
	if err != nil || !m.log.Survivor.ranked() || len(m.best) == 0 {
		return err
	}
	return p.eachBelow(m.log, m.end, func(rec *batch.Record, competes bool) error {
		if competes { // an earlier record can outrank a matching one
			m.challenge(rec)
		}
		return nil
	})
}
