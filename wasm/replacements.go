package wasm

// A pass decides everything before its first rewrite, and then asks the policy for each replacement
// again. The checks in this file make sure that the second answer will be the first one, and that the
// next pass will not change it. Samples cannot show either, because a policy replaces only records
// that it understands, so every batch is checked. That costs two more evaluations in the life of a
// replaced record.

import (
	"runtime"
	"slices"

	"github.com/strandline-io/strandline/plugins"
)

// Repeat returns the verdicts for records that Compact has already decided, possibly in another run.
// It does not check the replacements again, and ignores the policy's log lines and counters.
func (r *Run) Repeat(b *plugins.Batch) ([]plugins.Verdict, error) {
	extra := r.parts.extra
	defer func() { r.parts.extra = extra }()
	_, verdicts, err := r.decide(b, true)
	return verdicts, err
}

func replaces(v plugins.Verdict) bool { return v.Replace != nil }

// checkReplacements runs both checks on the verdicts for a batch.
func (r *Run) checkReplacements(b *plugins.Batch, verdicts []plugins.Verdict) error {
	if err := r.checkIndependence(b, verdicts); err != nil {
		return err
	}
	return r.checkFixedPoint(b, verdicts)
}

// checkIndependence fails unless each replacement depends only on its own record. It passes each
// replaced record alone to a new instance, starting with the last one, so that the policy has seen
// none of the records that preceded it.
func (r *Run) checkIndependence(b *plugins.Batch, verdicts []plugins.Verdict) error {
	if !slices.ContainsFunc(verdicts, replaces) {
		return nil
	}
	if err := r.drop(); err != nil {
		return err
	}
	limit, fuel := r.used.FuelLimit, r.used.Fuel // the base budgets of these calls would hide a tight margin
	extra := r.parts.extra
	defer func() { r.used.FuelLimit, r.used.Fuel, r.parts.extra = limit, fuel, extra }()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	r.clock = &clockReading{}
	defer func() { r.clock = nil }()
	alone := *b
	alone.Flags &^= plugins.BatchLast
	for i, want := range slices.Backward(verdicts) {
		if !replaces(want) {
			continue
		}
		alone.Records, alone.BaseOffset = b.Records[i:i+1], b.Records[i].Offset
		got, err := r.compact(&alone, true)
		if err != nil {
			return err
		}
		r.inst.calls-- // together, these calls leak no more than one batch
		want.Reason = got[0].Reason
		if !want.Equal(got[0]) {
			return plugins.Fail(plugins.Output, "offset %d: the policy decides differently when it sees this record "+
				"alone; a replacement must depend only on its own record and the settings, "+
				"not on other records, earlier calls or random numbers", alone.BaseOffset)
		}
	}
	return nil
}

// checkFixedPoint passes the replaced records of a batch to the policy again, and fails unless it
// keeps them unchanged. Otherwise every pass would rewrite them, and a policy that hashes or appends
// would alter them further each time.
func (r *Run) checkFixedPoint(b *plugins.Batch, verdicts []plugins.Verdict) error {
	again := *b
	again.Records = r.replaced[:0]
	for i, v := range verdicts {
		if replaces(v) {
			again.Records = append(slices.Grow(again.Records, len(verdicts)-i), b.Records[i].With(v.Replace))
		}
	}
	r.replaced = again.Records
	if len(again.Records) == 0 {
		return nil
	}
	verdicts, err := r.Repeat(&again)
	for i, v := range verdicts {
		if v.Drop || v.Replace != nil {
			return plugins.Fail(plugins.Output, "offset %d: the policy would change or drop its own replacement in the "+
				"next pass; it must keep a record that it has replaced", again.Records[i].Offset)
		}
	}
	return err
}
