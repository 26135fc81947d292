package rules

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
)

// Set is a compiled rule file. It belongs to one goroutine.
type Set struct {
	file     file
	rules    []rule
	scope    *scope
	usesDays bool

	thinnings []*rule // by level
	ofModule  *rule   // the last of them, if the module declares one
}

type rule struct {
	draft
	when  *condition // nil: always
	by    *condition // nil unless the rule thins
	level int        // its index in Set.thinnings
}

func (r *rule) drops() bool { return len(r.targets) == 0 }

func (r *rule) needsValue() bool { return !r.drops() || r.reads(valueVariable) }

// has reports whether one of the rule's expressions has a property.
func (r *rule) has(property func(*condition) bool) bool {
	return r.when != nil && property(r.when) || r.by != nil && property(r.by)
}

func usesDataSet(c *condition) bool { return c.usesDataSet }

func (r *rule) reads(variable string) bool {
	return r.has(func(c *condition) bool { return c.variables[variable] })
}

// fields iterates over the fields that the rule reads, each with its expression.
func (r *rule) fields() iter.Seq2[*condition, read] {
	return func(yield func(*condition, read) bool) {
		r.has(func(c *condition) bool {
			return slices.ContainsFunc(c.reads, func(at read) bool { return !yield(c, at) })
		})
	}
}

// all returns the rules, followed by the thinning of the module.
func (s *Set) all() []rule {
	if s.ofModule == nil {
		return s.rules
	}
	return append(slices.Clip(s.rules), *s.ofModule)
}

// String returns the rule on one line.
func (r *rule) String() string {
	const longest = 100
	text := "drop"
	if !r.drops() {
		var paths []string
		for _, t := range r.targets {
			paths = append(paths, t.String())
		}
		text = "redact " + strings.Join(paths, ", ")
	}
	if r.by != nil {
		text = "thin by " + strings.Join(strings.Fields(r.group.Value), " ") + " every " + r.every.text
	}
	if r.when != nil {
		text += " when " + strings.Join(strings.Fields(r.condition.Value), " ")
	}
	if runes := []rune(text); len(runes) > longest {
		text = string(runes[:longest-3]) + "..."
	}
	return text
}

// None returns a set without rules, whose stage only runs a module.
func None() *Set { return &Set{scope: &scope{}} }

// Parse compiles a rule file. A fault in the file is a *Mistake.
func Parse(text string) (*Set, error) {
	f, drafts, err := readFile(text)
	if err != nil {
		return nil, err
	}
	s := &Set{file: f, scope: &scope{}}
	c, err := newCompiler(s.scope, f)
	if err != nil {
		return nil, err
	}
	for _, d := range drafts {
		r, err := c.compileRule(d)
		if err != nil {
			return nil, err
		}
		if r.by != nil {
			r.level = len(s.thinnings)
			s.thinnings = append(s.thinnings, &r)
		}
		s.rules = append(s.rules, r)
	}
	s.usesDays = c.usesDays
	if err := s.checkRedactedReads(); err != nil {
		return nil, err
	}
	return s, nil
}

// checkRedactedReads rejects a condition that a later pass would evaluate on a blank. A rule may read
// its own targets, because it has nothing left to change once they are blank.
func (s *Set) checkRedactedReads() error {
	for i, reader := range s.all() {
		for j, writer := range s.rules {
			for c, at := range reader.fields() {
				if k := slices.IndexFunc(writer.targets, func(t target) bool { return at.changedBy(t.Path) }); k >= 0 && i != j {
					t := writer.targets[k]
					return s.mistakeIn(c, at, "the condition depends on %s, which line %d "+
						"redacts, so a later pass would see the blank value; test another field", t, t.at.Line)
				}
			}
		}
	}
	return nil
}

// CheckEditedFields rejects a drop or thin rule that reads a field which the topic's module may change, because
// a later pass would decide by the changed value.
func (s *Set) CheckEditedFields(m plugins.Manifest) error {
	for _, text := range m.Fields {
		path, err := field.ParsePath(text)
		if err != nil || !m.Asks(plugins.MayReplace) {
			return err
		}
		for _, r := range s.all() {
			for c, at := range r.fields() {
				if !r.drops() || !at.changedBy(path) {
					continue
				}
				return s.mistakeIn(c, at, "the condition depends on %s, which the policy %s may change, so "+
					"a later pass could drop records by the changed value; test another field, or drop them in the policy",
					path, m.Name)
			}
		}
	}
	return s.checkReplacedGroups(m)
}

func (s *Set) mistakeIn(c *condition, at read, format string, args ...any) error {
	return s.file.locate(c.source, at.line, at.column, fmt.Sprintf(format, args...))
}

// CheckSchemas rejects a path that none of the schemas has, and a redaction that one of them forbids.
// Without schemas it accepts everything.
func (s *Set) CheckSchemas(schemas []*field.Schema) error {
	const unknown = "no schema of the topic has the field %s"
	for _, r := range s.all() {
		for _, t := range r.targets {
			if !anyHas(schemas, t.Path) {
				return mistakeAt(t.at, unknown, t)
			}
			for _, schema := range schemas {
				if err := schema.CheckRedact(t.Path); err != nil {
					return mistakeAt(t.at, "%v", err)
				}
			}
		}
		for c, at := range r.fields() {
			if !anyHas(schemas, at.path) {
				return s.mistakeIn(c, at, unknown, at.path)
			}
		}
	}
	return nil
}

func anyHas(schemas []*field.Schema, p field.Path) bool {
	return len(schemas) == 0 || slices.ContainsFunc(schemas, func(s *field.Schema) bool { return s.Has(p) })
}

// Len returns the number of rules.
func (s *Set) Len() int { return len(s.rules) }

// Extended reports whether the rules use a feature that release 0.4.0 lacks.
func (s *Set) Extended() bool { return s.usesDays || s.Thins() }

// NeedsDataSet reports whether a condition calls listed or lookup.
func (s *Set) NeedsDataSet() bool {
	return slices.ContainsFunc(s.rules, func(r rule) bool { return r.has(usesDataSet) })
}

// NeedsValues reports whether a condition calls lookup.
func (s *Set) NeedsValues() bool {
	usesValues := func(c *condition) bool { return c.usesValues }
	return slices.ContainsFunc(s.rules, func(r rule) bool { return r.has(usesValues) })
}

// Capabilities returns what a module would have to request to do the same.
func (s *Set) Capabilities() (all []plugins.Capability) {
	add := func(c plugins.Capability, needed bool) {
		if needed && !slices.Contains(all, c) {
			all = append(all, c)
		}
	}
	for _, r := range s.rules {
		add(plugins.MayDropLatest, r.drops())
		add(plugins.MayReplace, !r.drops())
		add(plugins.MayReadValues, r.needsValue())
		add(plugins.MayReadHeaders, r.reads(headersVariable))
	}
	return all
}
