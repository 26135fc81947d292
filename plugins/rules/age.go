package rules

// A condition depends on the time only through age. If every use of age compares it with a limit, the result
// for a record stays the same until the record reaches one of the limits that its evaluation has met.

import (
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
)

const (
	limitFunction = "@limit" // returns its argument, and notes when the record reaches that age
	never         = math.MaxInt64
)

// timing is how a condition depends on the time.
type timing struct {
	ageLimits     []time.Duration // those that are literals
	computedLimit bool            // another one comes from the record or the data set
	unpredictable bool            // age has another use than a comparison
}

func countAges(e ast.Expr) (n int) {
	visit(e, func(e ast.Expr) {
		// A loop variable of that name counts as a use, so that the condition is unpredictable.
		if strings.TrimPrefix(e.AsIdent(), ".") == ageVariable ||
			e.Kind() == ast.ComprehensionKind && e.AsComprehension().IterVar() == ageVariable {
			n++
		}
	})
	return n
}

// watchAges passes the limits with which age is compared through limitFunction.
func (r *rewriter) watchAges() (t timing) {
	comparisons := []string{operators.Less, operators.LessEquals, operators.Greater, operators.GreaterEquals}
	unwatched := countAges(r.tree.Expr())
	visit(r.tree.Expr(), func(e ast.Expr) {
		if !slices.Contains(comparisons, e.AsCall().FunctionName()) {
			return
		}
		age, limit := e.AsCall().Args()[0], e.AsCall().Args()[1]
		if limit.AsIdent() == ageVariable {
			age, limit = limit, age
		}
		if age.AsIdent() != ageVariable || countAges(limit) > 0 {
			return
		}
		if d, err := time.ParseDuration(durationText(limit)); err == nil && d > 0 {
			t.ageLimits = append(t.ageLimits, d)
		}
		t.computedLimit = t.computedLimit || durationText(limit) == ""
		r.wrap(limit, limitFunction)
		unwatched--
	})
	t.unpredictable = unwatched > 0
	return t
}

func (s *scope) limit(v ref.Val) ref.Val {
	if d, ok := v.(types.Duration); ok {
		s.shortestAge = shorter(s.shortestAge, d.Duration)
		// Depending on the operator, the result changes at this time or a millisecond later.
		if reached := s.record.Timestamp + d.Milliseconds(); reached >= s.now {
			s.until = min(s.until, max(reached, s.now+1))
		}
	}
	return v
}

// cameOfAge reports whether a condition that matches now did not match at the given time, or when the
// record was written if that is later.
func (s *scope) cameOfAge(c *condition, since int64) bool {
	if since == 0 || c == nil || !c.variables[ageVariable] {
		return false
	}
	now, until := s.now, s.until
	s.now = max(since, s.record.Timestamp)
	matched := s.evaluate(c) == match
	s.now, s.until = now, until
	return !matched
}

// durationText returns TEXT if e is duration("TEXT"), and otherwise "".
func durationText(e ast.Expr) (text string) {
	if call := e.AsCall(); call.FunctionName() == overloads.TypeConvertDuration && len(call.Args()) == 1 {
		text, _ = stringOf(call.Args()[0])
	}
	return text
}

var leadingDays = regexp.MustCompile(`^(\d+(?:\.\d+)?)d`)

// withoutDays converts the days of a duration such as 30d or 1d12h to hours.
func withoutDays(text string) string {
	found := leadingDays.FindStringSubmatch(text)
	if found == nil {
		return text
	}
	days, _ := strconv.ParseFloat(found[1], 64) // too large a number gives an invalid duration
	return strconv.FormatFloat(24*days, 'f', -1, 64) + "h" + text[len(found[0]):]
}

// expandDays accepts days in a literal. A duration from a record or a data set cannot have them, because
// stored rules would begin to match records that they have skipped so far.
func (r *rewriter) expandDays(e ast.Expr) {
	if text := durationText(e); withoutDays(text) != text {
		literal := e.AsCall().Args()[0]
		literal.SetKindCase(ast.NewExprFactory().NewLiteral(literal.ID(), types.String(withoutDays(text))))
		r.usesDays = true
	}
}

// ShortestAge returns the lowest literal with which a rule compares age, or 0 if there is none.
func (s *Set) ShortestAge() time.Duration {
	var all []time.Duration
	for _, r := range s.rules {
		if r.when != nil {
			all = append(all, r.when.ageLimits...)
		}
	}
	if len(all) == 0 {
		return 0
	}
	return slices.Min(all)
}

// shorter returns the lower of two age limits. One that is not positive counts as none.
func shorter(known, next time.Duration) time.Duration {
	if next > 0 && (known == 0 || next < known) {
		return next
	}
	return known
}

// ComputesAges reports whether a rule compares age with something other than a literal.
func (s *Set) ComputesAges() bool {
	return slices.ContainsFunc(s.rules, func(r rule) bool { return r.when != nil && r.when.computedLimit })
}

// ShortestAge returns the lowest age limit of the records so far and of the data set, or 0 if there is none.
func (st *Stage) ShortestAge() time.Duration {
	shortest := st.set.scope.shortestAge
	set, ok := st.in.DataSet.(interface{ Values(yield func([]byte) bool) })
	if ok && st.set.ComputesAges() {
		shortest = shorter(shortest, convertAll(set.Values, types.DurationType).shortest)
	}
	return shortest
}
