package rules

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"go.yaml.in/yaml/v3"
)

// The names that conditions can use.
const (
	keyVariable       = "key"
	valueVariable     = "value"
	headersVariable   = "headers"
	timestampVariable = "timestamp"
	ageVariable       = "age"
	listedFunction    = "listed"
	lookupFunction    = "lookup"
)

// strictOperators maps CEL's operators that accept operands of different types to functions that do
// not. In CEL, value.version != "1" is true if the version is the number 1.
func strictOperators() map[string]string {
	return map[string]string{operators.Equals: "@equal", operators.NotEquals: "@unequal", operators.In: "@among"}
}

func newEnvironment(s *scope) (*cel.Env, error) {
	strict := func(operator string, binding cel.OverloadOpt) cel.EnvOption {
		name := strictOperators()[operator]
		return cel.Function(name, cel.Overload(name, []*cel.Type{cel.DynType, cel.DynType}, cel.BoolType, binding))
	}
	listed := []cel.FunctionOpt{cel.SingletonUnaryBinding(s.listed)}
	lookup := []cel.FunctionOpt{cel.SingletonUnaryBinding(s.lookup)}
	for _, t := range []*cel.Type{cel.StringType, cel.BytesType, cel.IntType, cel.UintType} {
		listed = append(listed, cel.Overload(listedFunction+"_"+t.String(), []*cel.Type{t}, cel.BoolType))
		lookup = append(lookup, cel.Overload(lookupFunction+"_"+t.String(), []*cel.Type{t}, cel.StringType))
	}
	return cel.NewEnv(append(costFunctions(s),
		cel.Variable(keyVariable, cel.StringType), cel.Variable(valueVariable, cel.DynType),
		cel.Variable(headersVariable, cel.MapType(cel.StringType, cel.StringType)),
		cel.Variable(timestampVariable, cel.TimestampType), cel.Variable(ageVariable, cel.DurationType),
		cel.Function(listedFunction, listed...), cel.Function(lookupFunction, lookup...),
		strict(operators.Equals, cel.BinaryBinding(s.equal)), strict(operators.NotEquals, cel.BinaryBinding(s.unequal)),
		strict(operators.In, cel.BinaryBinding(s.among)),
		cel.Function(limitFunction,
			cel.Overload(limitFunction, []*cel.Type{cel.DynType}, cel.DynType, cel.UnaryBinding(s.limit))),
		cel.CrossTypeNumericComparisons(true), cel.EnableErrorOnBadPresenceTest(true), cel.ParserRecursionLimit(50),
		cel.ASTValidators(cel.ValidateDurationLiterals(), cel.ValidateTimestampLiterals(), cel.ValidateRegexLiterals()),
	)...)
}

// condition is a compiled CEL expression.
type condition struct {
	source  *yaml.Node
	program cel.Program
	usage
	timing

	evaluations, tooCostly int64
}

// compiler compiles the conditions of one file.
type compiler struct {
	env         *cel.Env
	file        file
	patterns    map[string]int // the size of each pattern of matches
	patternSize int            // of all their uses
	usesDays    bool
}

func newCompiler(s *scope, f file) (*compiler, error) {
	env, err := newEnvironment(s)
	if err != nil {
		return nil, fmt.Errorf("prepare the language of conditions: %w", err)
	}
	return &compiler{env: env, file: f, patterns: map[string]int{}}, nil
}

// parse returns a condition whose types are safe to check.
func (c *compiler) parse(n *yaml.Node) (*cel.Ast, *rewriter, error) {
	parsed, issues := c.env.Parse(n.Value)
	if issues.Err() != nil {
		return nil, nil, explainIssue(c.file, n, issues)
	}
	r := &rewriter{compiler: c, tree: parsed.NativeRep(), lastID: ast.MaxID(parsed.NativeRep())}
	visit(r.tree.Expr(), r.expandDays)
	visit(r.tree.Expr(), r.boundTypes)
	return parsed, r, nil
}

// check reports the mistakes of a condition in terms of the operators that the author wrote.
func (c *compiler) check(n *yaml.Node, checkType func(*cel.Type) error) (*condition, error) {
	parsed, r, err := c.parse(n)
	if err != nil {
		return nil, err
	}
	fits := true
	visit(r.tree.Expr(), func(e ast.Expr) {
		if e.AsCall().FunctionName() != overloads.Matches {
			return
		}
		for _, arg := range e.AsCall().Args() {
			if pattern, ok := stringOf(arg); ok {
				fits = fits && c.measurePattern(pattern)
			}
		}
	})
	if !fits {
		return nil, mistakeAt(n, "the patterns of matches are too large; use fewer or smaller repetitions and classes")
	}
	checked, issues := c.env.Check(parsed)
	if issues.Err() != nil {
		return nil, explainIssue(c.file, n, issues)
	}
	if err := checkType(checked.OutputType()); err != nil {
		return nil, mistakeAt(n, "%v", err)
	}
	if n.Style&yaml.LiteralStyle == 0 && hasComment(c.env, n.Value) {
		return nil, mistakeAt(n, "YAML joins the lines of the condition, so // hides all that follows; use a # comment")
	}
	out := &condition{source: n, usage: usageOf(checked.NativeRep())}
	if len(out.variables) == 0 {
		return nil, mistakeAt(n, "the condition does not depend on the record: use key, value, headers, timestamp or age")
	}
	if out.computedPattern {
		return nil, mistakeAt(n, "the pattern of matches must be a string literal")
	}
	return out, nil
}

func (c *compiler) compileRule(d draft) (r rule, err error) {
	r.draft = d
	if d.condition != nil {
		r.when, err = c.compile(d.condition)
	}
	if err != nil || d.group == nil {
		return r, err
	}
	r.by, err = c.compileAs(d.group, checkGroupType)
	if err == nil && r.by.variables[ageVariable] {
		err = mistakeAt(d.group, "a group cannot depend on age, because it would change between passes; test age in when")
	}
	return r, err
}

func (c *compiler) compile(n *yaml.Node) (*condition, error) {
	return c.compileAs(n, func(t *cel.Type) error {
		if !t.IsExactType(cel.BoolType) && !t.IsExactType(cel.DynType) {
			return fmt.Errorf("the condition has the type %s, but must be true or false", t)
		}
		return nil
	})
}

func (c *compiler) compileAs(n *yaml.Node, checkType func(*cel.Type) error) (*condition, error) {
	out, err := c.check(n, checkType)
	if err != nil {
		return nil, err
	}
	parsed, r, err := c.parse(n)
	if err != nil {
		return nil, err
	}
	out.timing = r.watchAges()
	visit(r.tree.Expr(), func(e ast.Expr) { r.meter(e, out.loops) })
	visit(r.tree.Expr(), makeStrict)
	checked, issues := c.env.Check(parsed)
	if issues.Err() != nil {
		return nil, explainIssue(c.file, n, issues)
	}
	if out.program, err = c.env.Program(checked, cel.EvalOptions(cel.OptOptimize)); err != nil {
		return nil, mistakeAt(n, "%v", err)
	}
	return out, nil
}

// hasComment reports whether a valid expression has // outside its strings, where @ is a syntax error.
func hasComment(env *cel.Env, text string) bool {
	_, issues := env.Parse(strings.ReplaceAll(text, "//", "@@"))
	return issues.Err() != nil
}

// makeStrict replaces a lenient operator, unless it tests for null.
func makeStrict(e ast.Expr) {
	if e.Kind() != ast.CallKind {
		return
	}
	call := e.AsCall()
	if name := strictOperators()[call.FunctionName()]; name != "" && !slices.ContainsFunc(call.Args(), isNull) {
		e.SetKindCase(ast.NewExprFactory().NewCall(e.ID(), name, call.Args()...))
	}
}

func explainIssue(f file, n *yaml.Node, issues *cel.Issues) error {
	first := issues.Errors()[0]
	text := strings.TrimSuffix(first.Message, " (in container '')")
	text, _, _ = strings.Cut(text, " expecting {")
	switch {
	case strings.HasPrefix(text, "undeclared reference"):
		text += "; a condition can use key, value.FIELD, headers, timestamp, age, listed() and lookup(), " +
			"and strings need quotes"
	case strings.HasPrefix(text, "invalid "+overloads.TypeConvertDuration):
		text += `; the largest unit is days, as in duration("30d")`
	case strings.ContainsAny(text, "\u2018\u2019\u201c\u201d"):
		text += "; use straight quotes"
	case strings.Contains(text, "\u00a0"):
		text += "; replace the no-break space with a plain one"
	case strings.Contains(text, "token recognition") && len(text) > utf8.RuneCountInString(text):
		text += `; write a field name that is not ASCII in brackets, as in value["größe"]`
	case n.LineComment != "" && strings.HasPrefix(text, "Syntax error"):
		text += `; if the " #" is part of the condition, ` + quoteHint
	}
	return f.locate(n, first.Location.Line(), first.Location.Column()+1, text)
}
