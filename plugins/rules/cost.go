package rules

// CEL's own cost limit charges an operation after it has run, and takes operands of unknown type for
// small, so it bounds neither memory nor time. A condition is therefore rewritten to pay in advance: the
// operands whose size matters pass through functions that spend steps, and so does each turn of a loop.

import (
	"errors"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
	"cel.dev/cel-go/interpreter"
)

// The functions that return their first argument after paying for its use. No author can name them.
const (
	scanFunction = "@scan" // for reading a string as often as the second argument says
	holdFunction = "@hold" // for a copy of the whole value
	turnFunction = "@turn" // the second argument, in steps
)

const (
	// maxPatternSize limits the patterns of a file together, in instructions of their programs.
	maxPatternSize = 50_000
	// scanBytes is the length of a string that one step compares, or shows to one instruction of a pattern.
	scanBytes = 32
)

// ErrTooCostly ends a search or a dry run that would spend the whole cost limit on record after record.
var ErrTooCostly = errors.New("the condition exceeds its cost limit on most records; simplify its loops and patterns")

func (c *condition) usuallyTooCostly() bool {
	return c.tooCostly >= 10 && 2*c.tooCostly > c.evaluations
}

func costFunctions(s *scope) []cel.EnvOption {
	one, two := []*cel.Type{cel.DynType}, []*cel.Type{cel.DynType, cel.IntType}
	return []cel.EnvOption{
		cel.Function(scanFunction, cel.Overload(scanFunction, two, cel.DynType, cel.BinaryBinding(s.scan))),
		cel.Function(holdFunction, cel.Overload(holdFunction, one, cel.DynType, cel.UnaryBinding(s.hold))),
		cel.Function(turnFunction, cel.Overload(turnFunction, two, cel.BoolType, cel.BinaryBinding(s.turn))),
	}
}

// charge spends steps, and ends the evaluation if there are too few. CEL recovers from this panic, whereas
// a loop would continue after an error value.
func (s *scope) charge(steps int64) {
	if !s.spend(int(min(steps, maxSteps+1))) {
		panic(interpreter.EvalCancelledError{Cause: interpreter.CostLimitExceeded, Message: "too many steps"})
	}
}

func lengthOf(v ref.Val) int {
	switch v := v.(type) {
	case types.String:
		return len(v)
	case types.Bytes:
		return len(v)
	}
	return 0
}

func (s *scope) scan(v, times ref.Val) ref.Val {
	n, _ := times.(types.Int)
	s.charge(int64(1+lengthOf(v)) * int64(n) / scanBytes)
	return v
}

func (s *scope) turn(v, steps ref.Val) ref.Val {
	n, _ := steps.(types.Int)
	s.charge(int64(n))
	return v
}

// hold pays for shared parts each time, so that no value is larger than the steps that built it. It also
// flattens concatenated lists, whose elements take longer to reach with each concatenation.
func (s *scope) hold(v ref.Val) ref.Val {
	s.charge(int64(2 + lengthOf(v)/8))
	switch v := v.(type) {
	case *object: // its members are paid for when they are used
	case traits.Lister:
		s.charge(listSteps)
		var flat []ref.Val
		for i := v.Iterator(); i.HasNext() == types.True; {
			flat = append(flat, s.hold(i.Next()))
		}
		return types.NewRefValList(types.DefaultTypeAdapter, flat)
	case traits.Mapper:
		s.charge(mapSteps)
		for i := v.Iterator(); i.HasNext() == types.True; {
			key := i.Next()
			s.hold(key)
			s.hold(v.Get(key))
		}
	}
	return v
}

// The steps of the parts of a loop's body.
const (
	nodeSteps = 2
	listSteps = 16
	mapSteps  = 64
	zoneSteps = 200 // a time zone is read from a file
)

func stepsOf(body ast.Expr) (steps int) {
	visit(body, func(e ast.Expr) {
		steps += nodeSteps
		switch e.Kind() {
		case ast.ListKind:
			steps += listSteps
			if isConstant(e) { // it is built once
				steps -= nodeSteps * e.AsList().Size()
			}
		case ast.MapKind, ast.StructKind:
			steps += mapSteps
		case ast.LiteralKind:
			steps += lengthOf(e.AsLiteral()) / scanBytes
		case ast.SelectKind:
			steps += len(e.AsSelect().FieldName()) / scanBytes
		case ast.CallKind:
			if call := e.AsCall(); strings.HasPrefix(call.FunctionName(), "get") && len(call.Args()) > 0 {
				steps += zoneSteps
			}
		default:
		}
	})
	return steps
}

// isConstant reports whether e is a literal or a list of literals.
func isConstant(e ast.Expr) bool {
	computed := func(e ast.Expr) bool { return e.Kind() != ast.LiteralKind }
	return !computed(e) || e.Kind() == ast.ListKind && !slices.ContainsFunc(e.AsList().Elements(), computed)
}

// meter makes e pay for its operands. Outside a loop, reading a field has paid for scanning it.
func (r *rewriter) meter(e ast.Expr, loops bool) {
	switch e.Kind() {
	case ast.CallKind:
		r.meterCall(e.AsCall(), loops)
	case ast.ComprehensionKind:
		loop := e.AsComprehension()
		r.wrap(loop.LoopCondition(), turnFunction, types.Int(stepsOf(loop.LoopStep())+stepsOf(loop.LoopCondition())))
	case ast.ListKind:
		r.holdAll(e.AsList().Elements()...)
	case ast.MapKind:
		for _, entry := range e.AsMap().Entries() {
			r.holdAll(entry.AsMapEntry().Key(), entry.AsMapEntry().Value())
		}
	case ast.StructKind:
		for _, entry := range e.AsStruct().Fields() {
			r.holdAll(entry.AsStructField().Value())
		}
	default:
	}
}

func (r *rewriter) holdAll(all ...ast.Expr) {
	for _, e := range all {
		if e.Kind() != ast.LiteralKind {
			r.wrap(e, holdFunction)
		}
	}
}

func (r *rewriter) meterCall(call ast.CallExpr, loops bool) {
	const copying = scanBytes / 8
	args := operands(call)
	switch call.FunctionName() {
	case operators.Add:
		if !strings.HasPrefix(args[0].AsIdent(), "@") { // a macro appends to its result in place
			r.holdAll(args...)
		}
		return
	case overloads.Matches:
		pattern, _ := stringOf(args[1])
		r.wrap(args[0], scanFunction, types.Int(r.patterns[pattern]))
		return
	case operators.LogicalAnd, operators.LogicalOr, operators.LogicalNot, operators.NotStrictlyFalse,
		operators.Conditional, operators.Equals, operators.NotEquals, overloads.TypeConvertDyn:
		return
	case operators.Index:
		args = args[1:]
	case overloads.TypeConvertString, overloads.TypeConvertBytes: // they can be nested, and each one copies
		loops = true
	}
	for _, arg := range args {
		if loops && !isConstant(arg) {
			r.wrap(arg, scanFunction, types.Int(copying))
		}
	}
}

// Parsing takes long for a wide range whose case is ignored, and for a Unicode class.
var (
	ignoresCase  = regexp.MustCompile(`\(\?[a-zA-Z]*i`)
	wideRange    = regexp.MustCompile(`-(\\x\{|[^\x00-\x{7ff}])`)
	unicodeClass = regexp.MustCompile(`\\[pP]`)
)

// measurePattern takes a pattern's size from the budget without compiling it, and reports whether it fits.
func (c *compiler) measurePattern(pattern string) bool {
	c.patternSize += 100 * len(unicodeClass.FindAllStringIndex(pattern, -1))
	if ignoresCase.MatchString(pattern) {
		c.patternSize += 1000 * len(wideRange.FindAllStringIndex(pattern, -1))
	}
	if c.patternSize > maxPatternSize {
		return false
	}
	if parsed, err := syntax.Parse(pattern, syntax.Perl); err == nil { // the type check reports an error
		c.patterns[pattern] = sizeOf(parsed)
		c.patternSize += c.patterns[pattern]
	}
	return c.patternSize <= maxPatternSize
}

func sizeOf(re *syntax.Regexp) int {
	size := 1 + len(re.Rune)/256
	for _, sub := range re.Sub {
		size += sizeOf(sub)
	}
	switch re.Op {
	case syntax.OpLiteral:
		size = len(re.Rune)
	case syntax.OpRepeat:
		size *= max(re.Min, re.Max, 1)
	default:
	}
	return min(size, maxPatternSize+1)
}
