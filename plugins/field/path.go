package field

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"
)

// Path names fields of a value. The empty path is the value itself.
type Path []Step

// Step selects members of an object or elements of a list.
type Step struct {
	Name  string
	Index int // the position in a list, ByName or Every
}

// The values of Step.Index that are not positions.
const (
	ByName = -1 // the members called Name
	Every  = -2 // all members or elements
)

// ParsePath parses a path such as customer.email, items[*].sku, lines[0] or labels["app.kind"].
func ParsePath(text string) (Path, error) {
	if text == "" {
		return nil, errors.New("the path is empty")
	}
	var path Path
	for rest := text; rest != ""; {
		step, after, err := cutStep(rest, len(path) == 0)
		if err != nil {
			return nil, fmt.Errorf("invalid path %.80q: %w", text, err)
		}
		if len(path) == MaxDepth {
			return nil, fmt.Errorf("invalid path %.80q: it has more than %d steps", text, MaxDepth)
		}
		path, rest = append(path, step), after
	}
	return path, nil
}

func cutStep(text string, first bool) (_ Step, rest string, _ error) {
	if inner, ok := strings.CutPrefix(text, "["); ok {
		return cutBrackets(inner)
	}
	name, dotted := strings.CutPrefix(text, ".")
	end := strings.IndexFunc(name+".", func(c rune) bool { return !inName(c) })
	if end == 0 || dotted == first {
		return Step{}, "", fmt.Errorf(`unexpected %.20q; write a path as a.b, a[*].b, a[0] or a["any name"]`, text)
	}
	return Step{name[:end], ByName}, name[end:], nil
}

func cutBrackets(text string) (_ Step, rest string, _ error) {
	if quoted, err := strconv.QuotedPrefix(text); err == nil && text[0] == '"' {
		name, _ := strconv.Unquote(quoted) // QuotedPrefix has checked it
		if rest, closed := strings.CutPrefix(text[len(quoted):], "]"); closed {
			return Step{name, ByName}, rest, nil
		}
	}
	inner, rest, closed := strings.Cut(text, "]")
	if closed && inner == "*" {
		return Step{Index: Every}, rest, nil
	}
	if index, err := strconv.ParseUint(inner, 10, 31); closed && err == nil {
		return Step{Index: int(index)}, rest, nil
	}
	return Step{}, "", errors.New("brackets must hold *, a position or a name in double quotes")
}

func inName(c rune) bool { return c == '_' || c == '-' || unicode.IsLetter(c) || unicode.IsDigit(c) }

// String returns the form that ParsePath reads.
func (p Path) String() string {
	var b strings.Builder
	for i, step := range p {
		switch {
		case step.Index == Every:
			b.WriteString("[*]")
		case step.Index != ByName:
			fmt.Fprintf(&b, "[%d]", step.Index)
		case step.Name == "" || strings.ContainsFunc(step.Name, func(c rune) bool { return !inName(c) }):
			fmt.Fprintf(&b, "[%q]", step.Name)
		case i > 0:
			b.WriteString("." + step.Name)
		default:
			b.WriteString(step.Name)
		}
	}
	return b.String()
}

// Covers reports whether a field that p names can be, or contain, a field that other names.
func (p Path) Covers(other Path) bool {
	if len(p) > len(other) {
		return false
	}
	for i, step := range p {
		if step != other[i] && step.Index != Every && other[i].Index != Every {
			return false
		}
	}
	return true
}
