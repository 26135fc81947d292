package rules

import (
	"errors"
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
)

// ErrInapplicable means that a condition needed a missing field or met another type.
var ErrInapplicable = errors.New("a field is missing or has another type")

// Filter is the condition of a rule on its own. It belongs to one goroutine.
type Filter struct {
	scope *scope
	when  *condition
}

// ParseFilter compiles a condition. A fault in it is a *Mistake.
func ParseFilter(text string) (*Filter, error) {
	if len(text) > MaxBytes {
		return nil, &Mistake{Text: fmt.Sprintf("the condition has %d bytes; the limit is %d", len(text), MaxBytes)}
	}
	f := &Filter{scope: &scope{}}
	c, err := newCompiler(f.scope, file{lineBreak.Split(text, -1)})
	if err != nil {
		return nil, err
	}
	// A literal block that begins in line 0 has its text from line 1, without YAML's changes.
	block := &yaml.Node{Kind: yaml.ScalarNode, Style: yaml.LiteralStyle, Value: text}
	if f.when, err = c.compile(block); err != nil {
		return nil, err
	}
	if f.when.usesDataSet {
		return nil, &Mistake{Text: "only a rule can use a data set; try the rule in a dry run"}
	}
	return f, nil
}

// Matches reports whether a rule with the condition would match a record at the time now. It calls decode
// only if the condition needs the value. An error means that the record was not examined.
func (f *Filter) Matches(r *plugins.Record, now int64, decode func() (field.Value, error)) (_ bool, err error) {
	f.scope.record, f.scope.now = r, now
	if f.when.variables[valueVariable] {
		if r.Value == nil {
			return false, nil
		}
		if f.scope.value, err = decode(); err != nil {
			return false, err
		}
	}
	switch result := f.scope.evaluate(f.when); result {
	case tooCostly:
		if f.when.usuallyTooCostly() {
			return false, ErrTooCostly
		}
		return false, fmt.Errorf("the condition exceeds its cost limit of %d steps", maxSteps)
	case skipped:
		return false, ErrInapplicable
	default:
		return result == match, nil
	}
}
