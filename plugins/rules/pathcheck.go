package rules

import (
	"errors"
	"slices"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
)

// pathCheck finds the redacted paths that no record of a dry run has. A rule's counts do not reveal a
// misspelled path until its condition matches, which can be months later.
type pathCheck struct {
	unseen  []target
	decoded bool // at least one value
	always  bool // also outside a dry run
}

// CheckPaths makes RuleReport name the redacted paths that no record has, as it does in a dry run.
func (st *Stage) CheckPaths() { st.paths.always = true }

// examine leaves edits in the decoder, which its next Decode discards.
func (c *pathCheck) examine(d *field.Decoder, r *plugins.Record) {
	if len(c.unseen) == 0 || r.Value == nil {
		return
	}
	switch _, err := d.Decode(r.Value, r.Headers); {
	case errors.Is(err, field.ErrUnavailable): // give up instead of waiting for the registry at every record
		*c = pathCheck{}
	case err == nil:
		c.decoded = true
		c.unseen = slices.DeleteFunc(c.unseen, func(t target) bool {
			found, err := d.Redact(t.Path)
			return found || err != nil // a field that cannot be redacted still exists
		})
	}
}

// result returns the RedactedPaths of a report.
func (c *pathCheck) result(s *Set) map[string]bool {
	if !c.decoded {
		return nil
	}
	found := map[string]bool{}
	for _, r := range s.rules {
		for _, t := range r.targets {
			found[t.String()] = true
		}
	}
	for _, t := range c.unseen {
		found[t.String()] = false
	}
	return found
}
