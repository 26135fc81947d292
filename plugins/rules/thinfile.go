package rules

// This file reads and checks the thin rules of a file, and the thinning that a module's manifest declares.

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"cel.dev/cel-go/common/types"
	"go.yaml.in/yaml/v3"

	"github.com/strandline-io/strandline/plugins"
)

// period is a fixed length or a number of calendar months.
type period struct {
	text   string
	length time.Duration
	months int
}

func parsePeriod(text string) (period, error) {
	if number, ok := strings.CutSuffix(text, "mo"); ok {
		if n, err := strconv.ParseUint(number, 10, 16); err == nil && n > 0 {
			return period{text: text, months: int(n)}, nil
		}
	}
	length, err := time.ParseDuration(withoutDays(text))
	if err != nil || length < time.Millisecond {
		return period{}, fmt.Errorf("invalid period %.40q; use one such as 15m, 1h or 7d, or 1mo for calendar months", text)
	}
	return period{text: text, length: length}, nil
}

// of identifies the period that contains a timestamp. Periods of seven days begin on Mondays.
func (p period) of(timestamp int64) int64 {
	at := time.UnixMilli(timestamp).UTC()
	if p.months > 0 {
		return int64((12*at.Year() + int(at.Month()) - 1) / p.months)
	}
	return at.Truncate(p.length).UnixMilli()
}

// scalarAt returns an expression that the file does not spell out, with the position of another node.
func scalarAt(at *yaml.Node, text string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Value: text, Line: at.Line, Column: at.Column}
}

func isExpression(n *yaml.Node) bool {
	return n.Kind == yaml.ScalarNode && strings.TrimSpace(n.Value) != ""
}

// readThin reads the mapping after "thin:". The condition may be inside it or beside it.
func (d *draft) readThin(n *yaml.Node) (err error) {
	const form = "write thin: {by: value.sensor, every: 1h}"
	parts := map[string]*yaml.Node{"when": d.condition}
	for i := 0; n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
		key := n.Content[i]
		if !slices.Contains([]string{"by", "every", "when"}, key.Value) || parts[key.Value] != nil {
			return mistakeAt(key, "unknown or repeated key %.40q; %s", key.Value, form)
		}
		parts[key.Value] = n.Content[i+1]
	}
	if parts["every"] == nil {
		return mistakeAt(n, "the rule has no period; %s", form)
	}
	if d.every, err = parsePeriod(parts["every"].Value); err != nil {
		return mistakeAt(parts["every"], "%v", err)
	}
	d.condition, d.group = parts["when"], cmp.Or(parts["by"], scalarAt(n, keyVariable))
	if isExpression(d.group) {
		return nil
	}
	var items []string
	for _, item := range d.group.Content {
		if d.group.Kind == yaml.SequenceNode && isExpression(item) {
			items = append(items, item.Value)
		}
	}
	if len(items) == 0 || len(items) < len(d.group.Content) {
		return mistakeAt(d.group, "expected a group, such as value.sensor or [key, value.sensor]")
	}
	d.group = scalarAt(d.group, "["+strings.Join(items, ", ")+"]")
	return nil
}

func checkGroupType(t *types.Type) error {
	switch t.Kind() {
	case types.StringKind, types.BytesKind, types.IntKind, types.UintKind, types.BoolKind, types.ListKind, types.DynKind:
		return nil
	default:
		return fmt.Errorf("by has the type %s, but must be a string, an integer, a boolean or a list of them", t)
	}
}

// AddModule adds the thinning that the manifest of the topic's module declares, if any.
func (s *Set) AddModule(m plugins.Manifest) error {
	if m.Thin == nil {
		return nil
	}
	if err := s.addThinning(m); err != nil {
		return plugins.Fail(plugins.Config, "manifest: thin: %w", err)
	}
	return nil
}

func (s *Set) addThinning(m plugins.Manifest) (err error) {
	nowhere := &yaml.Node{}
	d := draft{start: nowhere, group: scalarAt(nowhere, cmp.Or(m.Thin.By, keyVariable))}
	if m.Thin.When != "" {
		d.condition = scalarAt(nowhere, m.Thin.When)
	}
	if len(m.Thin.By)+len(m.Thin.When) > MaxBytes {
		return fmt.Errorf("by and when have more than %d bytes", MaxBytes)
	}
	if d.every, err = parsePeriod(m.Thin.Every); err != nil {
		return err
	}
	c, err := newCompiler(s.scope, file{})
	if err != nil {
		return err
	}
	r, err := c.compileRule(d)
	switch {
	case err != nil:
		return err
	case r.has(usesDataSet):
		return errors.New("by and when cannot call listed() or lookup()")
	case r.reads(valueVariable) && !m.Asks(plugins.MayReadValues):
		return fmt.Errorf("reading the value requires the capability %q", plugins.MayReadValues)
	case r.reads(headersVariable) && !m.Asks(plugins.MayReadHeaders):
		return fmt.Errorf("reading headers requires the capability %q", plugins.MayReadHeaders)
	}
	r.level = len(s.thinnings)
	s.thinnings, s.ofModule = append(s.thinnings, &r), &r
	return cmp.Or(s.checkRedactedReads(), s.CheckEditedFields(m))
}

// Thins reports whether a rule or the module divides records into groups.
func (s *Set) Thins() bool { return len(s.thinnings) > 0 }

// checkReplacedGroups rejects groups that a module could merge by replacing whole values or headers.
func (s *Set) checkReplacedGroups(m plugins.Manifest) error {
	for _, r := range s.thinnings {
		exposed := m.Needs.ValuePrefix > 0 && r.reads(valueVariable) || m.Needs.Headers && r.reads(headersVariable)
		if exposed && m.Asks(plugins.MayReplace) {
			return mistakeAt(r.start, "thinning depends on the value or headers that the policy %s may replace, so a "+
				"later pass could form other groups; group by the key, or let the policy edit only other fields", m.Name)
		}
	}
	return nil
}
