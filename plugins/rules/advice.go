package rules

import (
	"fmt"
	"iter"
	"slices"
	"time"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
)

// conversionOf returns the type to which a call converts the result of lookup, or nil.
func conversionOf(call ast.CallExpr) *types.Type {
	if len(call.Args()) != 1 || call.Args()[0].AsCall().FunctionName() != lookupFunction {
		return nil
	}
	return map[string]*types.Type{
		overloads.TypeConvertDuration: types.DurationType, overloads.TypeConvertTimestamp: types.TimestampType,
		overloads.TypeConvertInt: types.IntType, overloads.TypeConvertUint: types.UintType,
		overloads.TypeConvertDouble: types.DoubleType, overloads.TypeConvertBool: types.BoolType,
	}[call.FunctionName()]
}

// converted is the result of converting all values of a data set to one type.
type converted struct {
	failed  int
	example string // of a value that failed

	shortest, longest time.Duration // of those that are durations
}

func convertAll(values iter.Seq[[]byte], to *types.Type) (out converted) {
	for value := range values {
		switch v := types.String(value).ConvertToType(to).(type) {
		case *types.Err:
			out.failed, out.example = out.failed+1, string(value)
		case types.Duration:
			out.shortest, out.longest = shorter(out.shortest, v.Duration), max(out.longest, v.Duration)
		}
	}
	return out
}

// Warnings describes the rules that will not do what they appear to, given the values of their data set and
// the topic's retention time, which is negative if there is none.
func (s *Set) Warnings(values iter.Seq[[]byte], retention time.Duration) (out []string) {
	known := map[*types.Type]converted{}
	for _, r := range s.rules {
		if r.when == nil {
			continue
		}
		longest := slices.Max(append([]time.Duration{0}, r.when.ageLimits...))
		for _, to := range r.when.conversions {
			if _, ok := known[to]; !ok {
				known[to] = convertAll(values, to)
			}
			c, form := known[to], "of the type "+to.String()
			if to == types.DurationType {
				form = "a duration in hours or smaller units, such as 2160h"
			}
			if c.failed > 0 {
				out = append(out, fmt.Sprintf("the rule at line %d cannot use %d of the data set's values, such as %q, "+
					"and skips the records of their keys; each value must be %s", r.start.Line, c.failed, c.example, form))
			}
			longest = max(longest, c.longest)
		}
		if retention >= 0 && longest > retention && r.when.variables[ageVariable] {
			out = append(out, fmt.Sprintf("the rule at line %d has an age limit of %.5gh, but retention.ms deletes "+
				"records after %.5gh; raise it, or set it to -1", r.start.Line, longest.Hours(), retention.Hours()))
		}
	}
	return out
}
