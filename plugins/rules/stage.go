package rules

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
	"github.com/strandline-io/strandline/tiers"
)

// Module is the compaction policy that follows the rules.
type Module interface {
	plugins.Compactor
	// Repeat is Compact for records that the module has already decided.
	Repeat(*plugins.Batch) ([]plugins.Verdict, error)
	Manifest() plugins.Manifest
}

// Inputs are the dependencies of a Stage.
type Inputs struct {
	Decoder *field.Decoder
	DataSet plugins.DataSet // required if the set needs one; a plugins.ValuedDataSet if it needs values
	Module  Module          // may be nil
	Fields  *Fields         // the module's codec, if it has one
}

// Stage is a compaction policy that applies plain compaction, then the rules, and then a module to the
// records that are left. If the module decides about superseded records itself, the rules apply to those
// too. A replacement is valid until the next call.
type Stage struct {
	set      *Set
	in       Inputs
	stopped  func() error
	manifest plugins.Manifest
	dryRun   bool

	protected tiers.Offset // see Restrict
	since     int64
	notes     []note // for each record of the last call
	notLast   func(level int, o tiers.Offset) bool

	counts    []plugins.RuleCount
	paths     pathCheck
	undecoded *undecoded
	tooCostly int64 // decoded records that were kept after a condition exceeded the cost limit

	values       []byte // of the replacements of one call
	replacements []plugins.Replacement
	redacting    []int            // the rules that have matched the current record
	rest         []plugins.Record // the module's input
}

// note is the result of Stage.Note.
type note struct {
	until            int64
	waits, cameOfAge bool
}

// Begin returns the stage for one pass, which ctx can interrupt. The set must not be used again.
func (s *Set) Begin(ctx context.Context, in Inputs) *Stage {
	s.scope.dataSet = in.DataSet
	st := &Stage{set: s, in: in, stopped: ctx.Err, manifest: plugins.Manifest{Name: "rules", DropSuperseded: true}}
	if in.Module != nil {
		st.manifest = in.Module.Manifest()
	}
	st.protected = plugins.Unprotected
	st.notLast = func(int, tiers.Offset) bool { return false }
	st.undecoded = &undecoded{batch: map[tiers.Offset]bool{}}
	if in.Fields != nil {
		in.Fields.undecoded = st.undecoded
	}
	m := &st.manifest
	m.Capabilities = slices.Concat(m.Capabilities, s.Capabilities())
	if m.Reasons = slices.Clone(m.Reasons); len(m.Reasons) == 0 {
		m.Reasons = []string{""} // a module's reason 0 is always valid
	}
	for _, r := range s.rules {
		m.Reasons = append(m.Reasons, fmt.Sprintf("line %d: %s", r.start.Line, r.String()))
		st.counts = append(st.counts, plugins.RuleCount{Line: r.start.Line, Rule: r.String()})
		st.paths.unseen = append(st.paths.unseen, r.targets...)
	}
	return st
}

// Manifest returns the module's manifest with the capabilities of the rules, and a reason for each.
func (st *Stage) Manifest() plugins.Manifest { return st.manifest }

// RuleReport returns the counts so far.
func (st *Stage) RuleReport() *plugins.RuleReport {
	report := st.undecoded.report(st.counts)
	report.RedactedPaths = st.paths.result(st.set)
	return report
}

// Undecided returns the number of records so far that stay only because the policy could not be applied to them.
func (st *Stage) Undecided() int64 { return st.undecoded.records + st.tooCostly }

// Restrict makes the stage keep, but still redact, the records from an offset on that it would drop. since is
// the time of the activation for Note, or 0.
func (st *Stage) Restrict(protected tiers.Offset, since int64) {
	st.protected, st.since = protected, since
}

// Note describes a verdict of the last call: the earliest time at which it can change, whether it stands in
// for a drop, and whether the record changes because it came of age after the activation.
func (st *Stage) Note(record int) (until int64, waits, cameOfAge bool) {
	n := st.notes[record]
	return n.until, n.waits, n.cameOfAge
}

// protects reports whether a drop must wait. Plain compaction never does.
func (st *Stage) protects(r *plugins.Record) bool { return r.Offset >= st.protected && !r.Superseded }

// Compact implements plugins.Compactor.
func (st *Stage) Compact(b *plugins.Batch) ([]plugins.Verdict, error) { return st.run(b, false) }

// Repeat is Compact for records that the stage has already decided to replace.
func (st *Stage) Repeat(b *plugins.Batch) ([]plugins.Verdict, error) { return st.run(b, true) }

func (st *Stage) run(b *plugins.Batch, repeat bool) (verdicts []plugins.Verdict, err error) {
	verdicts = make([]plugins.Verdict, len(b.Records))
	st.values, st.replacements, st.set.scope.now = st.values[:0], st.replacements[:0], b.Now
	st.dryRun = b.Flags&plugins.BatchDryRun != 0
	st.notes = append(st.notes[:0], make([]note, len(b.Records))...)
	clear(st.undecoded.batch)
	for i := range b.Records {
		switch r := &b.Records[i]; {
		case r.Superseded && st.manifest.DropSuperseded:
			verdicts[i] = plugins.Verdict{Drop: true, Reason: plugins.NoReason}
		case r.Value == nil && b.Flags&plugins.BatchUncompacted == 0:
			verdicts[i].Reason = plugins.NoReason
		default:
			if st.dryRun || st.paths.always {
				st.paths.examine(st.in.Decoder, r)
			}
			if verdicts[i], err = st.decide(r, &st.notes[i]); err != nil {
				return nil, err
			}
		}
	}
	if st.in.Module == nil || repeat && !st.in.Module.Manifest().Asks(plugins.MayReplace) {
		return verdicts, nil
	}
	if err := st.addModule(b, verdicts, repeat); err != nil {
		return nil, err
	}
	return verdicts, nil
}

// addModule shows the module the records as the rules leave them, and merges its verdicts.
func (st *Stage) addModule(b *plugins.Batch, verdicts []plugins.Verdict, repeat bool) error {
	rest := *b
	rest.Records = st.rest[:0]
	positions := make([]int, 0, len(verdicts))
	for i, v := range verdicts {
		if !v.Drop {
			r := b.Records[i].With(v.Replace)
			r.NotLast = st.set.ofModule != nil && st.notLast(st.set.ofModule.level, r.Offset)
			rest.Records, positions = append(rest.Records, r), append(positions, i)
		}
	}
	st.rest = rest.Records
	if len(positions) == 0 {
		return nil
	}
	call := st.in.Module.Compact
	if repeat {
		call = st.in.Module.Repeat
	}
	undecoded := st.undecoded.records
	decided, err := call(&rest)
	if err != nil {
		return err
	}
	var until int64
	timed, ok := st.in.Module.(interface{ ValidUntil() int64 })
	if ok && !st.manifest.Needs.Newer && st.undecoded.records == undecoded {
		until = timed.ValidUntil()
	}
	for i, v := range decided {
		ours, n := verdicts[positions[i]], &st.notes[positions[i]]
		n.until = min(n.until, until)
		n.cameOfAge = n.cameOfAge && !v.Drop && v.Replace == nil
		switch {
		case v.Drop && st.protects(&rest.Records[i]):
			v, n.waits, n.until = ours, true, 0
		case v.Drop && repeat: // a drop may depend on the other records, and the first call kept this one
			v = ours
		case v.Drop || ours.Replace == nil:
		case v.Replace == nil:
			v = ours
		case v.Replace.Value == nil: // the module changes only headers
			v.Replace = &plugins.Replacement{
				Value: ours.Replace.Value, SetHeaders: v.Replace.SetHeaders, Headers: v.Replace.Headers,
			}
		}
		verdicts[positions[i]] = v
	}
	return nil
}

func (st *Stage) reason(rule int) uint16 {
	return uint16(len(st.manifest.Reasons) - len(st.set.rules) + rule)
}

// decide applies the rules to one record. It decodes the value when the first rule needs it.
func (st *Stage) decide(r *plugins.Record, n *note) (plugins.Verdict, error) {
	value, scope := lazyValue{stage: st}, st.set.scope
	scope.record, scope.until, scope.undecided, st.redacting = r, never, nil, st.redacting[:0]
	for i := range st.set.rules {
		if err := st.stopped(); err != nil {
			return plugins.Verdict{}, err
		}
		rule, count := &st.set.rules[i], &st.counts[i]
		if n.waits && rule.drops() {
			continue
		}
		switch result := value.apply(rule); {
		case errors.Is(value.err, field.ErrUnavailable):
			return plugins.Verdict{}, value.err
		case result == skipped:
			count.Skipped++
		case result == tooCostly && st.dryRun && rule.has((*condition).usuallyTooCostly):
			return plugins.Verdict{}, plugins.Fail(plugins.Fuel, "line %d: %w", rule.start.Line, ErrTooCostly)
		case result == tooCostly:
			count.TooCostly++
		case result == match && rule.by != nil && !st.notLast(rule.level, r.Offset):
			count.Matched++
		case result == match && rule.drops():
			count.Matched++
			n.waits, n.cameOfAge = st.protects(r), scope.cameOfAge(rule.when, st.since)
			if !n.waits {
				return plugins.Verdict{Drop: true, Reason: st.reason(i)}, nil
			}
		case result == match:
			st.redacting = append(st.redacting, i)
		}
	}
	return st.keep(r, n, &value)
}

// keep returns the verdict for a record that no rule drops now.
func (st *Stage) keep(r *plugins.Record, n *note, value *lazyValue) (plugins.Verdict, error) {
	scope := st.set.scope
	if st.set.ofModule != nil {
		value.apply(st.set.ofModule) // it lowers scope.until, and finds the records that cannot be grouped
	}
	if errors.Is(value.err, field.ErrUnavailable) {
		return plugins.Verdict{}, value.err
	}
	verdict := plugins.Verdict{Reason: plugins.NoReason}
	if value.err == nil && len(st.redacting) > 0 {
		verdict, value.err = st.redact(r)
		value.err = cmp.Or(value.err, st.in.Decoder.Missed())
	}
	value.err = cmp.Or(value.err, scope.undecided)
	if verdict.Replace != nil && !n.waits {
		n.cameOfAge = st.redactsForAge(r)
	}
	switch {
	case value.err != nil:
		st.undecoded.add(r, value.err)
		st.undecoded.batch[r.Offset] = true
	case value.tooCostly:
		st.tooCostly++
	case !n.waits:
		n.until = scope.until
	}
	return verdict, nil
}

// redactsForAge reports whether all changes of a record come from rules under which it came of age. One such rule
// is not enough, because it would carry a mistaken rule past the percentage limit.
func (st *Stage) redactsForAge(r *plugins.Record) bool {
	aged := func(i int) bool { return st.set.scope.cameOfAge(st.set.rules[i].when, st.since) }
	others := slices.DeleteFunc(st.redacting, aged)
	if len(others) == 0 || len(others) == len(st.redacting) {
		return len(others) == 0
	}
	if _, err := st.in.Decoder.Decode(r.Value, r.Headers); err != nil {
		return false
	}
	for _, i := range others {
		for _, t := range st.set.rules[i].targets {
			if _, err := st.in.Decoder.Redact(t.Path); err != nil {
				return false
			}
		}
	}
	_, changed := st.in.Decoder.Edited(nil)
	return !changed
}

// redact applies all matching redactions, or none if one of them is impossible.
func (st *Stage) redact(r *plugins.Record) (plugins.Verdict, error) {
	keep, applied := plugins.Verdict{Reason: plugins.NoReason}, st.redacting[:0]
	for _, i := range st.redacting {
		hasField, hasAll := false, true
		for _, t := range st.set.rules[i].targets {
			found, err := st.in.Decoder.Redact(t.Path)
			if err != nil {
				return keep, err
			}
			hasField, hasAll = hasField || found, hasAll && found
		}
		if hasField {
			applied = append(applied, i)
		}
		if !hasAll { // the other paths must not hide one that was renamed
			st.counts[i].Skipped++
		}
	}
	st.redacting = applied
	values, changed := st.in.Decoder.Edited(st.values)
	after := slices.Clip(values[len(st.values):])
	if changed && after == nil { // a Protobuf message without fields is empty, but never null
		after = []byte{}
	}
	if err := (plugins.Record{Value: r.Value}).CheckGrowth(len(after)); err != nil {
		return keep, err
	}
	if changed {
		if err := st.in.Decoder.CheckEdit(r.Value, after); err != nil {
			return keep, err
		}
	}
	for _, i := range applied {
		st.counts[i].Matched++
	}
	if !changed {
		return keep, nil
	}
	st.values, st.replacements = values, append(st.replacements, plugins.Replacement{Value: after})
	return plugins.Verdict{Reason: st.reason(applied[0]), Replace: &st.replacements[len(st.replacements)-1]}, nil
}

// lazyValue decodes the current record's value at most once.
type lazyValue struct {
	stage *Stage
	tried bool
	err   error

	tooCostly bool // a rule has exceeded the cost limit
}

// load returns match if the value is available to rules.
func (v *lazyValue) load() outcome {
	s := v.stage.set.scope
	if s.record.Value == nil {
		return skipped
	}
	if !v.tried {
		v.tried = true
		s.value, v.err = v.stage.in.Decoder.Decode(s.record.Value, s.record.Headers)
	}
	if v.err != nil {
		return noMatch
	}
	return match
}

func (v *lazyValue) apply(r *rule) outcome {
	result := match
	if r.when != nil && r.when.variables[valueVariable] {
		result = v.load()
	}
	if result == match && r.when != nil {
		result = v.stage.set.scope.evaluate(r.when)
	}
	if result == match && (!r.drops() || r.by != nil && r.by.variables[valueVariable]) {
		result = v.load()
	}
	if result == match && r.by != nil {
		result = v.stage.set.scope.findGroup(r)
	}
	v.tooCostly = v.tooCostly || result == tooCostly
	return result
}
