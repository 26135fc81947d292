package cleaner

// Which records an erase request removes.
//
// A request that compares a field or a header can match a key's survivor and not its other records.
// Removing only the survivor would bring an older value back, so all records of such a key go (CMP-K17).
// A first read of the log finds those keys. They are stored before the first rewrite, because a
// request that resumes may no longer find the survivor.

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/read"
	"github.com/strandline-io/strandline/tiers/selection"
)

// Erased selects the records of an erase request.
type Erased struct {
	EraseBound
	Match func(key []byte) bool // is not called for a null key

	Records *selection.Records // replaces Match unless it is nil
}

// eraser applies an Erased to the records of one pass.
type eraser struct {
	selection.Records
	bound EraseBound
	judge selection.Judge
	keys  selection.KeySet // whose survivor matches
	tally selection.Tally

	// The verdicts below judgedEnd are known, which saves decoding those records a second time.
	judgedEnd            tiers.Offset
	matches, undecodable []tiers.Offset
}

// maxRemembered limits eraser.matches and eraser.undecodable together.
const maxRemembered = 1 << 20

func newEraser(ctx context.Context, e Erased) *eraser {
	if e.Records == nil {
		return &eraser{bound: e.EraseBound, judge: selection.ByKey(e.Match)}
	}
	return &eraser{Records: *e.Records, bound: e.EraseBound, judge: e.Records.NewJudge(ctx)}
}

func (x *eraser) report() {
	if x.Report != nil {
		x.Report(x.tally)
	}
}

// selects reports whether a record is to be removed, and counts it in t. An undecodable record stays,
// unless it lies below start, where no reader needs it.
func (x *eraser) selects(rec *batch.Record, start tiers.Offset, t *selection.Tally) (bool, error) {
	verdict, err := x.recall(rec)
	if verdict == selection.Differs || verdict == selection.Matches {
		t.Compared++
	}
	switch undecodable := verdict == selection.Undecodable; {
	case err != nil && !undecodable:
		return false, err
	case verdict == selection.Matches:
		t.Matched++
	case x.keys.Has(rec.Key):
		t.Others++
	case !undecodable:
		return false, nil
	case rec.Offset >= start:
		t.AddUndecodable(rec.Offset, err)
		return false, nil
	}
	return true, nil
}

// loadKeys reads the stored keys whose survivor matches, if there are any.
func (x *eraser) loadKeys(ctx context.Context) (err error) {
	if x.Survivors != nil {
		x.keys, err = x.Survivors.Load(ctx)
	}
	return err
}

// settleKeys finds and stores the keys whose survivor matches, unless an earlier attempt has.
func (p *Pass) settleKeys(ctx context.Context, x *eraser, log *Log, end tiers.Offset) error {
	if err := x.loadKeys(ctx); err != nil || x.Survivors == nil || x.keys != nil {
		return err
	}
	p.Progress.Phase.Store("mapping")
	found, err := p.matchingSurvivors(x, log, end)
	if err == nil && len(found) > 0 {
		x.keys, err = x.Survivors.Store(ctx, slices.Collect(maps.Keys(found)))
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

// matchingSurvivors returns the keys whose survivor among the committed records below end matches.
func (p *Pass) matchingSurvivors(x *eraser, log *Log, end tiers.Offset) (map[selection.KeyHash]contender, error) {
	found, ranked := map[selection.KeyHash]contender{}, log.Survivor.ranked()
	contenderOf := func(rec *batch.Record) contender {
		if !ranked {
			return contender{offset: rec.Offset}
		}
		return contender{log.Survivor.rank(rec), rec.Offset}
	}
	challenge := func(rec *batch.Record, competes bool) {
		if competes && len(found) > 0 {
			key := selection.HashKey(rec.Key)
			if best, ok := found[key]; ok && contenderOf(rec).outranks(best) {
				delete(found, key)
			}
		}
	}
	err := p.eachBelow(log, end, func(rec *batch.Record, competes bool) error {
		verdict, err := x.judgeOnce(rec)
		switch {
		case err != nil || !competes:
			return err
		case verdict != selection.Matches:
			challenge(rec, competes)
			return nil
		case len(found) == selection.MaxSurvivors:
			return tiers.E(tiers.InvalidConfig, "erase from", log.Name.String(),
				"more than %d keys match; erase a part of the list first, and this request then continues", len(found))
		}
		key := selection.HashKey(rec.Key)
		if best, ok := found[key]; !ok || contenderOf(rec).outranks(best) {
			found[key] = contenderOf(rec)
		}
		return nil
	})
	if err == nil && ranked && len(found) > 0 { // an earlier record can outrank a matching one
		err = p.eachBelow(log, end, func(rec *batch.Record, competes bool) error {
			challenge(rec, competes)
			return nil
		})
	}
	return found, err
}

// judgeOnce judges a record and remembers the verdict for recall. Offsets must ascend.
func (x *eraser) judgeOnce(rec *batch.Record) (selection.Verdict, error) {
	verdict, err := x.judge(rec)
	if err != nil && verdict != selection.Undecodable {
		return verdict, err
	}
	if len(x.matches)+len(x.undecodable) == maxRemembered {
		return verdict, nil
	}
	x.judgedEnd = rec.Offset + 1
	switch verdict {
	case selection.Matches:
		x.matches = append(x.matches, rec.Offset)
	case selection.Undecodable:
		x.undecodable = append(x.undecodable, rec.Offset)
	default:
	}
	return verdict, nil
}

// recall is judge with the memory of judgeOnce, which does not tell Lacks from Differs.
func (x *eraser) recall(rec *batch.Record) (selection.Verdict, error) {
	if _, needsCause := slices.BinarySearch(x.undecodable, rec.Offset); needsCause || rec.Offset >= x.judgedEnd {
		return x.judge(rec)
	}
	if _, matches := slices.BinarySearch(x.matches, rec.Offset); matches {
		return selection.Matches, nil
	}
	return selection.Differs, nil
}

// eachBelow visits the data records of log below end. competes means that one could be a survivor.
func (p *Pass) eachBelow(log *Log, end tiers.Offset, visit func(rec *batch.Record, competes bool) error) error {
	decoder := batch.NewDecoder(log.MaxBatchBytes)
	for _, seg := range log.Segments {
		if seg.Base >= end {
			break
		}
		err := seg.Read(func(b batch.Batch) error {
			_, aborted := log.abortedTxn(b.Header)
			return eachData(decoder, b, func(rec *batch.Record) error {
				if rec.Offset >= end {
					return nil
				}
				return visit(rec, !aborted && rec.Key != nil && rec.Offset >= log.Start)
			})
		})
		if err != nil && p.Reader.Latest().LogStart < seg.End { // otherwise retention has removed it
			return err
		}
	}
	return nil
}

// eachData visits the records of a batch until visit fails, and skips a control batch.
func eachData(decoder *batch.Decoder, b batch.Batch, visit func(*batch.Record) error) (failed error) {
	if b.Control() {
		return nil
	}
	var current batch.Record // so that not every record is allocated
	err := decoder.Records(b.Bytes, func(rec batch.Record) bool {
		current = rec
		failed = visit(&current)
		return failed == nil
	})
	return cmp.Or(failed, err)
}

// CountErased counts the matching records of the whole log, including aborted ones and those of open
// transactions. It reads as a consumer does, stores nothing and needs no Host.
func (p *Pass) CountErased(ctx context.Context, e Erased) (matched int64, _ error) {
	v, x := p.Reader.Latest(), newEraser(ctx, e)
	defer x.report()
	if x.Survivors != nil && v.LogStart < v.LastStable {
		log := new(p.Rules)
		p.coverCommitted(ctx, log, v)
		found, err := p.matchingSurvivors(x, log, log.End())
		if err != nil {
			return 0, err
		}
		x.keys = func(key selection.KeyHash) bool { _, ok := found[key]; return ok }
		x.judgedEnd = 0 // Compared needs every verdict
	}
	decoder := batch.NewDecoder(p.Rules.MaxBatchBytes)
	err := p.Reader.EachBatch(ctx, v.LogStart, v.HighWatermark, read.ReadUncommitted, func(b batch.Batch) error {
		return eachData(decoder, b, func(rec *batch.Record) error {
			if rec.Offset < v.LogStart {
				return nil
			}
			selected, err := x.selects(rec, v.LogStart, &x.tally)
			if err == nil && x.Observe != nil {
				return x.Observe(rec, selected)
			}
			return err
		})
	})
	return x.tally.Matched, errors.Join(v.Err, err)
}
