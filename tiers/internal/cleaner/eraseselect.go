package cleaner

// Which records an erase request removes.

import (
	"cmp"
	"context"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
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
	keys  selection.KeySet // whose survivor matches; may be nil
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

func (x *eraser) close() {
	if x.keys != nil {
		x.keys.Close()
	}
}

// survivorMatches reports whether x.keys has a key, which may be null.
func (x *eraser) survivorMatches(key []byte) (bool, error) {
	if x.keys == nil || key == nil {
		return false, nil
	}
	return x.keys.Has(key)
}

// selects reports whether a record is to be removed, and counts it in t. An undecodable record stays,
// unless it lies below start, where no reader needs it. Removals below start are not counted, because those
// records are no longer in the log. If they are in the trash, the request counts them there.
func (x *eraser) selects(rec *batch.Record, start tiers.Offset, t *selection.Tally) (bool, error) {
	verdict, err := x.recall(rec)
	if verdict == selection.Differs || verdict == selection.Matches {
		t.Compared++
	}
	ofSurvivor, failure := x.survivorMatches(rec.Key)
	if failure != nil {
		return false, failure
	}
	switch undecodable := verdict == selection.Undecodable; {
	case err != nil && !undecodable:
		return false, err
	case rec.Offset < start:
		return verdict == selection.Matches || ofSurvivor || undecodable, nil
	case verdict == selection.Matches:
		t.Matched++
	case ofSurvivor:
		t.Others++
	case !undecodable:
		return false, nil
	default:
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

// judgeOnce judges a record and remembers the verdict for recall. Each read must be in offset order.
func (x *eraser) judgeOnce(rec *batch.Record) (selection.Verdict, error) {
	verdict, err := x.recall(rec)
	if err != nil && verdict != selection.Undecodable {
		return verdict, err
	}
	if rec.Offset < x.judgedEnd || len(x.matches)+len(x.undecodable) == maxRemembered {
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
