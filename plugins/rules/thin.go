package rules

// Whether a record is the last of its group depends on the whole log, so the host finds that out before the
// first verdict. Each thin rule is a level, in the order of the file, and the module's thinning is the last
// level. For one level after the other, the host asks Group about every record and ranks the members of each
// group. A record that a drop rule or an earlier level removes is no member, so it displaces no other record.

import (
	"cmp"
	"encoding/binary"
	"errors"

	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
	"github.com/strandline-io/strandline/tiers"
)

// Levels returns the number of levels of thinning.
func (st *Stage) Levels() int { return len(st.set.thinnings) }

// UseRanking gives the stage the host's results. Without them, every record is the last of its group.
func (st *Stage) UseRanking(notLast func(level int, o tiers.Offset) bool) { st.notLast = notLast }

// Group returns the group and period of a record at a level, or nil if it has none. The earlier levels must have
// been ranked. The result is valid until the next call.
func (st *Stage) Group(level int, r *plugins.Record, now int64) ([]byte, error) {
	for earlier := range level {
		if st.notLast(earlier, r.Offset) {
			return nil, nil
		}
	}
	value, scope := lazyValue{stage: st}, st.set.scope
	scope.record, scope.now, scope.undecided = r, now, nil
	member := value.apply(st.set.thinnings[level]) == match
	for i := 0; member && i < len(st.set.rules) && st.stopped() == nil; i++ {
		if rule := &st.set.rules[i]; rule.drops() && rule.by == nil {
			result := value.apply(rule)
			member = result != match && result != tooCostly
		}
	}
	if errors.Is(value.err, field.ErrUnavailable) {
		return nil, value.err
	}
	if !member || cmp.Or(value.err, scope.undecided) != nil { // a later pass may find that a rule drops it
		return nil, st.stopped()
	}
	return scope.group, st.stopped()
}

// findGroup sets s.group if the result is match.
func (s *scope) findGroup(r *rule) outcome {
	by, result := s.compute(r.by)
	if result != match {
		return result
	}
	s.group = binary.AppendVarint(s.group[:0], r.every.of(s.record.Timestamp))
	var valid bool
	if list, isList := by.(traits.Lister); isList {
		valid = list.Size() != types.IntZero
		for i := list.Iterator(); valid && i.HasNext() == types.True; {
			valid = s.addToGroup(i.Next())
		}
	} else {
		valid = s.addToGroup(by)
	}
	if !valid || s.record.Timestamp < 0 {
		return skipped
	}
	s.until = s.now // a record that arrives later can join the group
	return match
}

// addToGroup reports whether v can identify a group. A floating-point number cannot, because two long
// identifiers can round to the same one.
func (s *scope) addToGroup(v ref.Val) bool {
	if _, isBool := v.(types.Bool); isBool {
		v = v.ConvertToType(types.StringType)
	}
	name, ok := keyOf(v)
	if !ok || string(name) == field.Redacted || !s.spend(1+len(name)/8) {
		return false
	}
	s.group = append(binary.AppendUvarint(s.group, uint64(len(name))), name...)
	return true
}

// RankSample does the host's part for a log that fits in memory. It also sets NotLast for the module.
func (st *Stage) RankSample(batches ...*plugins.Batch) error {
	notLast := make([]map[tiers.Offset]bool, st.Levels())
	st.UseRanking(func(level int, o tiers.Offset) bool { return notLast[level][o] })
	for level, rule := range st.set.thinnings {
		notLast[level] = map[tiers.Offset]bool{}
		last := map[string]*plugins.Record{}
		for _, b := range batches {
			if b.Flags&plugins.BatchUncompacted == 0 {
				return plugins.ErrThinsCompacted
			}
			for i := range b.Records {
				loser := &b.Records[i]
				group, err := st.Group(level, loser, b.Now)
				if err != nil {
					return err
				}
				if known := last[string(group)]; known == nil || known.Timestamp <= loser.Timestamp {
					last[string(group)], loser = loser, known
				}
				if group != nil && loser != nil {
					notLast[level][loser.Offset], loser.NotLast = true, rule == st.set.ofModule
				}
			}
		}
	}
	return nil
}
