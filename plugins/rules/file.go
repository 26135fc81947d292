package rules

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/strandline-io/strandline/plugins/field"
)

// Limits of a rule file. It is a topic setting, and old versions of DescribeConfigs limit those to 32 KiB.
const (
	MaxBytes = 16 << 10
	MaxRules = 100
)

// Mistake is an error at a place in a rule file.
type Mistake struct {
	Line, Column int // from 1; 0 if unknown
	Text         string
}

func (m *Mistake) Error() string {
	switch {
	case m.Line == 0:
		return m.Text
	case m.Column == 0:
		return fmt.Sprintf("line %d: %s", m.Line, m.Text)
	}
	return fmt.Sprintf("line %d, column %d: %s", m.Line, m.Column, m.Text)
}

func mistakeAt(n *yaml.Node, format string, args ...any) error {
	return &Mistake{n.Line, n.Column, fmt.Sprintf(format, args...)}
}

// file is the text of the rules.
type file struct{ lines []string }

// lineBreak matches what YAML counts as the end of a line.
var lineBreak = regexp.MustCompile("\r\n|[\r\n\u0085\u2028\u2029]")

// draft is a rule whose condition is not compiled yet.
type draft struct {
	start, condition *yaml.Node // condition is nil if the rule has none
	targets          []target   // empty unless the rule redacts
	group            *yaml.Node // nil unless the rule thins
	every            period
}

// target is a path that a rule redacts.
type target struct {
	field.Path
	at *yaml.Node
}

func readFile(text string) (file, []draft, error) {
	text = strings.TrimPrefix(text, "\ufeff")
	f := file{lineBreak.Split(text, -1)}
	switch {
	case len(text) > MaxBytes:
		return f, nil, &Mistake{Text: fmt.Sprintf("the rules have %d bytes; the limit is %d", len(text), MaxBytes)}
	case !utf8.ValidString(text):
		return f, nil, &Mistake{Text: "the rules are not UTF-8 text"}
	}
	list, err := f.document(text)
	if err != nil {
		return f, nil, err
	}
	if err := f.checkPlain(list); err != nil {
		return f, nil, err
	}
	if list.Kind != yaml.SequenceNode || len(list.Content) == 0 || len(list.Content) > MaxRules {
		return f, nil, mistakeAt(list, `expected a list of 1 to %d rules, each starting with "- drop:", "- redact:" or `+
			`"- thin:"`, MaxRules)
	}
	drafts := make([]draft, len(list.Content))
	for i, n := range list.Content {
		if drafts[i], err = readRule(n); err != nil {
			return f, nil, err
		}
	}
	return f, drafts, nil
}

// document returns the only YAML document that is not empty.
func (f file) document(text string) (found *yaml.Node, _ error) {
	for documents := yaml.NewDecoder(strings.NewReader(text)); ; {
		var next yaml.Node
		switch err := documents.Decode(&next); {
		case errors.Is(err, io.EOF) && found == nil:
			return nil, &Mistake{Text: `there are no rules; write one such as "- drop: value.deleted == true"`}
		case errors.Is(err, io.EOF):
			return found, nil
		case err != nil:
			return nil, f.syntaxError(err)
		case len(next.Content) == 0 || next.Content[0].Tag == "!!null" && next.Content[0].Value == "":
		case found != nil:
			return nil, mistakeAt(next.Content[0], "a second YAML document starts here; remove the --- before it")
		default:
			found = next.Content[0]
		}
	}
}

const quoteHint = "put the whole condition in single quotes"

// syntaxHint names a usual cause of the YAML parser's errors, by the line that has it.
type syntaxHint struct {
	line *regexp.Regexp
	hint string
}

func syntaxHints() []syntaxHint {
	return []syntaxHint{
		{regexp.MustCompile(`^ *\t`), "the line is indented with a tab; use spaces"},
		{regexp.MustCompile("^ *```"), "the line is a Markdown fence; remove it"},
		{regexp.MustCompile(`^[ -]*(\w+:)?\x{a0}`), "the line has a no-break space; use a plain space"},
		{regexp.MustCompile(`^[ -]*redact: *\[[^'"\]#]*\[`), "put a path with brackets in single quotes, as in ['a[*].b']"},
		{regexp.MustCompile(`^[ -]*(drop|when): +([!\[{]|"[^"\\]*" *[^ #]|[^'"|>#][^#]*: )`), quoteHint},
	}
}

var yamlLine = regexp.MustCompile(`^yaml: (?:line (\d+): )?`)

// ExplainYAML replaces a syntax error of the YAML parser with its likely cause. Other errors stay as they are.
func ExplainYAML(text string, err error) error {
	if !yamlLine.MatchString(err.Error()) || strings.Contains(err.Error(), "unmarshal errors") {
		return err
	}
	return file{lineBreak.Split(text, -1)}.syntaxError(err)
}

func (f file) syntaxError(err error) error {
	m := &Mistake{Text: "invalid YAML: " + yamlLine.ReplaceAllString(err.Error(), "")}
	if found := yamlLine.FindStringSubmatch(err.Error()); found != nil {
		m.Line, _ = strconv.Atoi(found[1]) // 0 if the parser names no line
	}
	hints := syntaxHints()
	for i := max(m.Line-2, 0); i < len(f.lines); i++ { // the parser's line is only approximate
		for _, h := range hints {
			if h.line.MatchString(f.lines[i]) {
				return &Mistake{Line: i + 1, Text: "invalid YAML: " + h.hint}
			}
		}
	}
	return m
}

// checkPlain rejects tags, anchors and aliases. YAML takes the ! of "drop: ! value.keep" for a tag and
// removes it, which would reverse the rule.
func (f file) checkPlain(n *yaml.Node) error {
	if n.Kind == yaml.AliasNode || n.Anchor != "" || n.Style&yaml.TaggedStyle != 0 ||
		strings.HasPrefix(f.from(n.Line, n.Column), "!") {
		return mistakeAt(n, "YAML gives a leading !, & or * a meaning of its own; %s", quoteHint)
	}
	for _, child := range n.Content {
		if err := f.checkPlain(child); err != nil {
			return err
		}
	}
	return nil
}

// from returns the rest of a line. Columns count characters.
func (f file) from(line, column int) string {
	if line < 1 || line > len(f.lines) {
		return ""
	}
	text := []rune(f.lines[line-1])
	return string(text[min(max(column-1, 0), len(text)):])
}

// locate returns a mistake at a line and column of the scalar n. It points to the start of n if YAML
// has changed that line by folding or unescaping it.
func (f file) locate(n *yaml.Node, line, column int, text string) error {
	if inner := strings.Split(n.Value, "\n"); line >= 1 && line <= len(inner) && column >= 1 {
		at, from := n.Line+line-1, n.Column
		if n.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0 {
			at, from = at+1, 1
		}
		if before, _, found := strings.Cut(f.from(at, from), inner[line-1]); found {
			return &Mistake{at, from + utf8.RuneCountInString(before) + column - 1, text}
		}
	}
	return mistakeAt(n, "%s", text)
}

func readRule(n *yaml.Node) (d draft, err error) {
	if n.Kind != yaml.MappingNode {
		return d, mistakeAt(n, `expected "drop: CONDITION" or "redact: [PATH]", with a plain space after the colon`)
	}
	parts := map[string]*yaml.Node{}
	for i := 0; i < len(n.Content); i += 2 {
		switch key := n.Content[i]; {
		case key.Value != "drop" && key.Value != "redact" && key.Value != "thin" && key.Value != "when":
			return d, mistakeAt(key, "unknown key %.40q; a rule has drop, or redact or thin and optionally when", key.Value)
		case parts[key.Value] != nil:
			return d, mistakeAt(key, `the rule has %s twice; start each rule with "- "`, key.Value)
		default:
			parts[key.Value] = n.Content[i+1]
		}
	}
	d.start, d.condition = n, parts["when"]
	switch {
	case parts["thin"] != nil && (parts["drop"] != nil || parts["redact"] != nil):
		return d, mistakeAt(n, `the rule has both thin and another action; start each rule with "- "`)
	case parts["thin"] != nil:
		err = d.readThin(parts["thin"])
	case parts["drop"] != nil && parts["redact"] != nil:
		return d, mistakeAt(n, `the rule has both drop and redact; start each rule with "- "`)
	case parts["drop"] != nil && d.condition != nil:
		return d, mistakeAt(d.condition, "when belongs to redact; join the conditions of a drop rule with &&")
	case parts["drop"] != nil:
		d.condition = parts["drop"]
	case parts["redact"] == nil:
		return d, mistakeAt(n, `the rule has neither drop nor redact nor thin; when goes below the action, without a "-"`)
	default:
		d.targets, err = readTargets(parts["redact"])
	}
	if c := d.condition; c != nil && !isExpression(c) {
		return d, mistakeAt(c, "expected a condition, such as value.deleted == true")
	}
	return d, err
}

func readTargets(n *yaml.Node) (targets []target, _ error) {
	items := []*yaml.Node{n}
	if n.Kind == yaml.SequenceNode && len(n.Content) > 0 {
		items = n.Content
	}
	for _, item := range items {
		if item.Kind != yaml.ScalarNode || item.Tag == "!!null" {
			return nil, mistakeAt(item, "expected the paths to redact, such as [email, address.street]")
		}
		if rest, ok := strings.CutPrefix(item.Value, "value."); ok {
			return nil, mistakeAt(item, `a path starts inside the value: write %s, or '["value"].%[1]s' for a field `+
				"that is named value", rest)
		}
		path, err := field.ParsePath(item.Value)
		if err != nil {
			return nil, mistakeAt(item, "%v", err)
		}
		targets = append(targets, target{path, item})
	}
	return targets, nil
}
