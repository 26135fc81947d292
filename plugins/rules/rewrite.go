package rules

import (
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
)

// rewriter changes a parsed condition in place.
type rewriter struct {
	*compiler
	tree   *ast.AST
	lastID int64
}

// visit calls f for each expression below e, and then for e.
func visit(e ast.Expr, f func(ast.Expr)) { ast.PostOrderVisit(e, ast.NewExprVisitor(f)) }

// operands returns the arguments of a call, after its target if it has one.
func operands(call ast.CallExpr) []ast.Expr {
	if call.IsMemberFunction() {
		return append([]ast.Expr{call.Target()}, call.Args()...)
	}
	return call.Args()
}

// stringOf returns the content of a string literal.
func stringOf(e ast.Expr) (string, bool) {
	text, ok := e.AsLiteral().(types.String)
	return string(text), ok
}

func (r *rewriter) newID() int64 {
	r.lastID++
	return r.lastID
}

// wrap replaces e with function(e, constants...).
func (r *rewriter) wrap(e ast.Expr, function string, constants ...ref.Val) {
	build := ast.NewExprFactory()
	inner := build.NewUnspecifiedExpr(r.newID())
	inner.SetKindCase(e)
	if place, known := r.tree.SourceInfo().GetOffsetRange(e.ID()); known {
		r.tree.SourceInfo().SetOffsetRange(inner.ID(), place)
	}
	args := []ast.Expr{inner}
	for _, c := range constants {
		args = append(args, build.NewLiteral(r.newID(), c))
	}
	e.SetKindCase(build.NewCall(e.ID(), function, args...))
}

// boundTypes hides the type of the elements of a computed list or map from the type checker. Otherwise each
// .map(x, {x: x}) would double the size of a type.
func (r *rewriter) boundTypes(e ast.Expr) {
	var parts []ast.Expr
	switch e.Kind() {
	case ast.ListKind:
		parts = e.AsList().Elements()
	case ast.MapKind:
		for _, entry := range e.AsMap().Entries() {
			parts = append(parts, entry.AsMapEntry().Key(), entry.AsMapEntry().Value())
		}
	case ast.ComprehensionKind: // an empty list or map takes its type from the uses of the variable
		over := e.AsComprehension().IterRange()
		empty := false
		visit(over, func(e ast.Expr) {
			empty = empty || e.Kind() == ast.ListKind && e.AsList().Size() == 0 ||
				e.Kind() == ast.MapKind && e.AsMap().Size() == 0
		})
		if empty {
			parts = append(parts, over)
		}
	default:
	}
	for _, part := range parts {
		if part.Kind() != ast.LiteralKind {
			r.wrap(part, overloads.TypeConvertDyn)
		}
	}
}
