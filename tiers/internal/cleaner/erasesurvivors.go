package cleaner

// A request that compares a field or a header can match a key's survivor and not its other records.
// Removing only the survivor would bring an older value back, so all records of such a key go (CMP-K17).
// A first read of the log finds those keys. They are stored before the first rewrite, because a
// request that resumes may no longer find the survivor.

import (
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
	// contenderBytes is the size of an entry in a map that has just grown.
	contenderBytes = 80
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
	m := newContenders(log, end, budget)
	defer m.close()
	found, err := p.matchingSurvivors(x, m)
	if err == nil && len(found) > 0 {
		x.keys, err = x.Survivors.Store(ctx, found)
	}
	return err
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

	best        map[selection.KeyHash]contender
	first, last uint64 // the range, by the first eight bytes of a hash

	budget  Budget
	bytes   int64  // that best may take
	release func() // nil until memory is reserved
}

func newContenders(log *Log, end tiers.Offset, budget Budget) *contenders {
	return &contenders{log: log, end: end, last: math.MaxUint64, budget: budget, bytes: min(budget.Bytes, unreservedBytes)}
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
	key, c := selection.HashKey(rec.Key), m.contenderOf(rec)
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
	key := selection.HashKey(rec.Key)
	if best, ok := m.best[key]; ok && m.contenderOf(rec).outranks(best) {
		delete(m.best, key)
	}
}

// matchingSurvivors returns the keys whose survivor among the committed records below m.end matches.
func (p *Pass) matchingSurvivors(x *eraser, m *contenders) (found []selection.KeyHash, _ error) {
	for {
		if err := p.mapRange(x, m); err != nil {
			return nil, err
		}
		found, m.best = slices.AppendSeq(slices.Grow(found, len(m.best)), maps.Keys(m.best)), nil
		if len(found) > selection.MaxSurvivors {
			return nil, tiers.E(tiers.InvalidConfig, "erase from", m.log.Name.String(),
				"more than %d keys match; erase a part of the list first, and this request then continues",
				selection.MaxSurvivors)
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
