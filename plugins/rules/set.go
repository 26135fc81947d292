package rules

import (
	"fmt"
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
}

type rule struct {
	draft
	when *condition // nil: always
}

func (r *rule) drops() bool { return len(r.targets) == 0 }

func (r *rule) needsValue() bool { return !r.drops() || r.when.variables[valueVariable] }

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
		r := rule{draft: d}
		if d.condition != nil {
			if r.when, err = c.compile(d.condition); err != nil {
				return nil, err
			}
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
	for i, reader := range s.rules {
		for j, writer := range s.rules {
			if i == j || reader.when == nil {
				continue
			}
			for _, t := range writer.targets {
				if k := slices.IndexFunc(reader.when.reads, func(r read) bool { return r.changedBy(t.Path) }); k >= 0 {
					return s.mistakeIn(reader, reader.when.reads[k], "the condition depends on %s, which line %d "+
						"redacts, so a later pass would see the blank value; test another field", t, t.at.Line)
				}
			}
		}
	}
	return nil
}

// CheckEditedFields rejects a drop condition that reads a field which the topic's module may change, because a
// later pass would decide by the changed value.
func (s *Set) CheckEditedFields(m plugins.Manifest) error {
	for _, text := range m.Fields {
		path, err := field.ParsePath(text)
		if err != nil || !m.Asks(plugins.MayReplace) {
			return err
		}
		for _, r := range s.rules {
			if !r.drops() {
				continue
			}
			if k := slices.IndexFunc(r.when.reads, func(at read) bool { return at.changedBy(path) }); k >= 0 {
				return s.mistakeIn(r, r.when.reads[k], "the condition depends on %s, which the policy %s may change, so "+
					"a later pass could drop records by the changed value; test another field, or drop them in the policy",
					path, m.Name)
			}
		}
	}
	return nil
}

func (s *Set) mistakeIn(r rule, at read, format string, args ...any) error {
	return s.file.locate(r.condition, at.line, at.column, fmt.Sprintf(format, args...))
}

// CheckSchemas rejects a path that none of the schemas has, and a redaction that one of them forbids.
// Without schemas it accepts everything.
func (s *Set) CheckSchemas(schemas []*field.Schema) error {
	const unknown = "no schema of the topic has the field %s"
	for _, r := range s.rules {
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
		if r.when == nil {
			continue
		}
		for _, at := range r.when.reads {
			if !anyHas(schemas, at.path) {
				return s.mistakeIn(r, at, unknown, at.path)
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
func (s *Set) Extended() bool { return s.usesDays }

// NeedsDataSet reports whether a condition calls listed or lookup.
func (s *Set) NeedsDataSet() bool {
	return slices.ContainsFunc(s.rules, func(r rule) bool { return r.when != nil && r.when.usesDataSet })
}

// NeedsValues reports whether a condition calls lookup.
func (s *Set) NeedsValues() bool {
	return slices.ContainsFunc(s.rules, func(r rule) bool { return r.when != nil && r.when.usesValues })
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
		add(plugins.MayReadHeaders, r.when != nil && r.when.variables[headersVariable])
	}
	return all
}
