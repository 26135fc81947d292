package rules

import (
	"maps"
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"

	"github.com/strandline-io/strandline/plugins/field"
)

// usage is what a condition can depend on. It may name more than any evaluation needs, but never less.
type usage struct {
	variables   map[string]bool
	reads       []read
	conversions []*types.Type // of the results of lookup

	usesDataSet, usesValues, loops, computedPattern bool
}

// read is a field of the value that a condition uses.
type read struct {
	path         field.Path
	extent       extent
	line, column int // in the condition
}

// extent is the part of a field on which a read depends.
type extent uint8

const (
	content  extent = iota // everything in it
	presence               // whether it exists or is null
	children               // which members or elements it has
)

// changedBy reports whether redacting a path can change the result of the read.
func (r read) changedBy(redacted field.Path) bool {
	switch r.extent {
	case content:
		return redacted.Covers(r.path) || r.path.Covers(redacted)
	case children:
		return redacted.Covers(below(r.path, field.Step{Index: field.Every}))
	default:
		return redacted.Covers(r.path)
	}
}

func below(p field.Path, step field.Step) field.Path { return append(slices.Clip(p), step) }

// bindings has the variables of the enclosing loops, with their paths if they stand for fields.
type bindings map[string]*field.Path

type usageWalker struct {
	usage
	source *ast.SourceInfo
}

func usageOf(a *ast.AST) usage {
	w := usageWalker{usage{variables: map[string]bool{}}, a.SourceInfo()}
	w.use(a.Expr(), bindings{}, content)
	return w.usage
}

// use records that the condition depends on e, and returns the path of e if it is a field.
func (w *usageWalker) use(e ast.Expr, bound bindings, extent extent) *field.Path {
	path := w.walk(e, bound)
	if path != nil {
		w.add(e, *path, extent)
	}
	return path
}

func (w *usageWalker) add(e ast.Expr, path field.Path, extent extent) {
	for e.Kind() == ast.SelectKind { // the position of a selection is its dot
		e = e.AsSelect().Operand()
	}
	at := w.source.GetStartLocation(e.ID())
	w.reads = append(w.reads, read{path, extent, at.Line(), at.Column() + 1})
}

// walk returns the path of e if it is a field, and otherwise records what e depends on.
func (w *usageWalker) walk(e ast.Expr, bound bindings) *field.Path {
	switch e.Kind() {
	case ast.IdentKind:
		return w.walkName(e.AsIdent(), bound)
	case ast.SelectKind:
		parent := w.walk(e.AsSelect().Operand(), bound)
		if parent == nil {
			return nil
		}
		path := below(*parent, field.Step{Name: e.AsSelect().FieldName(), Index: field.ByName})
		if !e.AsSelect().IsTestOnly() {
			return &path
		}
		w.add(e, path, presence)
	case ast.CallKind:
		return w.walkCall(e.AsCall(), bound)
	case ast.ComprehensionKind:
		w.walkLoop(e.AsComprehension(), bound)
	case ast.ListKind:
		w.useAll(bound, e.AsList().Elements()...)
	case ast.MapKind:
		for _, entry := range e.AsMap().Entries() {
			w.useAll(bound, entry.AsMapEntry().Key(), entry.AsMapEntry().Value())
		}
	case ast.StructKind:
		for _, entry := range e.AsStruct().Fields() {
			w.useAll(bound, entry.AsStructField().Value())
		}
	default:
	}
	return nil
}

func (w *usageWalker) useAll(bound bindings, all ...ast.Expr) {
	for _, e := range all {
		w.use(e, bound, content)
	}
}

func (w *usageWalker) walkName(name string, bound bindings) *field.Path {
	if path, isLocal := bound[name]; isLocal {
		return path
	}
	if name != "" && name[0] == '.' { // it bypasses a loop variable of the same name
		name = name[1:]
	}
	switch name {
	case valueVariable:
		w.variables[name] = true
		return &field.Path{}
	case keyVariable, headersVariable, timestampVariable, ageVariable:
		w.variables[name] = true
	}
	return nil
}

func (w *usageWalker) walkCall(call ast.CallExpr, bound bindings) *field.Path {
	args, extent := operands(call), content
	if to := conversionOf(call); to != nil && !slices.Contains(w.conversions, to) {
		w.conversions = append(w.conversions, to)
	}
	switch call.FunctionName() {
	case operators.Index:
		w.useAll(bound, args[1])
		if parent := w.walk(args[0], bound); parent != nil {
			return new(below(*parent, stepOf(args[1])))
		}
		return nil
	case operators.Equals, operators.NotEquals:
		if slices.ContainsFunc(args, isNull) {
			extent = presence
		}
	case overloads.Size:
		extent = children
	case overloads.Matches:
		w.computedPattern = w.computedPattern || args[1].Kind() != ast.LiteralKind
	case listedFunction:
		w.usesDataSet = true
	case lookupFunction:
		w.usesDataSet, w.usesValues = true, true
	}
	for _, arg := range args {
		w.use(arg, bound, extent)
	}
	return nil
}

func isNull(e ast.Expr) bool { return e.Kind() == ast.LiteralKind && e.AsLiteral() == types.NullValue }

func stepOf(index ast.Expr) field.Step {
	if index.Kind() == ast.LiteralKind {
		if name, ok := index.AsLiteral().(types.String); ok {
			return field.Step{Name: string(name), Index: field.ByName}
		}
	}
	return field.Step{Index: field.Every}
}

func (w *usageWalker) walkLoop(loop ast.ComprehensionExpr, bound bindings) {
	w.loops = true
	w.useAll(bound, loop.AccuInit())
	inner := maps.Clone(bound)
	inner[loop.AccuVar()], inner[loop.IterVar()] = nil, nil
	if over := w.use(loop.IterRange(), bound, children); over != nil {
		inner[loop.IterVar()] = new(below(*over, field.Step{Index: field.Every}))
	}
	w.useAll(inner, loop.LoopCondition(), loop.LoopStep(), loop.Result())
}
