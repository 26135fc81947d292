package modern

import (
	"fmt"
	"math"
	"regexp/syntax"
)

const (
	// maxRegex limits both the bytes and the compiled instructions of a pattern.
	maxRegex = 10_000
	// maxSteps limits the work of matching a new pattern against all topics, to about a tenth of a
	// second.
	maxSteps = 20_000_000
)

// pattern is an RE2 subscription matched against whole topic names, as in Kafka, and shared
// between members. Package regexp can take twenty seconds for a thirty-character pattern and ten
// thousand names. This matcher takes names in order and reuses its state for common prefixes.
type pattern struct {
	text  string
	prog  *syntax.Prog
	size  int     // approximate number of instructions
	seen  []Topic // the topics that it was last matched against
	found []int   // indexes of the matching topics in seen
}

// String returns the pattern's text, or "" for a nil pattern.
func (p *pattern) String() string {
	if p == nil {
		return ""
	}
	return p.text
}

// newPattern compiles text. It returns nil for an empty text.
func newPattern(text string) (*pattern, error) {
	if text == "" {
		return nil, nil //nolint:nilnil // a member without a pattern is an ordinary one
	}
	if len(text) > maxRegex {
		return nil, fmt.Errorf("the subscription pattern has %d bytes; at most %d are allowed", len(text), maxRegex)
	}
	if _, err := syntax.Parse(text, syntax.Perl); err != nil { // parsed alone, because the wrapping below could hide an unbalanced parenthesis
		return nil, err
	}
	tree, err := syntax.Parse(`\A(?:`+text+`)\z`, syntax.Perl)
	if err != nil {
		return nil, err
	}
	size := instructions(tree)
	if size > maxRegex {
		return nil, fmt.Errorf("the pattern is too complex: with its repetitions written out, it expands to %d characters, and the limit is %d", size, maxRegex)
	}
	prog, err := syntax.Compile(tree.Simplify())
	if err != nil {
		return nil, err
	}
	return &pattern{text: text, prog: prog, size: size}, nil
}

// instructions estimates the compiled size of a pattern, with all nested repetitions expanded.
func instructions(re *syntax.Regexp) int {
	n := 0
	for _, sub := range re.Sub {
		n += instructions(sub)
	}
	if re.Op == syntax.OpRepeat {
		return n * max(re.Min, re.Max, 1)
	}
	return n + max(len(re.Rune), 1)
}

// among returns the indexes of the matching topics.
func (p *pattern) among(topics []Topic) []int {
	if p == nil {
		return nil
	}
	if !same(p.seen, topics) {
		_ = p.compare(topics, math.MaxInt) // the step limit applies only when a pattern is first accepted
	}
	return p.found
}

// compare finds the matching topics, and fails if that takes too many steps.
func (p *pattern) compare(topics []Topic, most int) error {
	m := newMatcher(p.prog)
	var found []int
	for i := range topics {
		if m.match(topics[i].Name) {
			found = append(found, i)
		}
		if m.steps > most {
			return fmt.Errorf("matching the pattern against %d topics takes too long: simplify it or list the topics", len(topics))
		}
	}
	p.seen, p.found = topics, found
	return nil
}

// fits reports whether one name matches.
func (p *pattern) fits(name string) bool { return p != nil && newMatcher(p.prog).match(name) }

// matcher runs a pattern over topic names, which are ASCII. It keeps the state of the previous
// name.
type matcher struct {
	prog  *syntax.Prog
	name  string     // the consumed prefix of the previous name
	next  [][]uint32 // by prefix length: the instructions to continue with
	turns []int      // by instruction: the last step in which it was reached
	turn  int
	ends  bool // the pattern has matched
	steps int
}

func newMatcher(prog *syntax.Prog) *matcher {
	return &matcher{prog: prog, next: [][]uint32{{uint32(prog.Start)}}, turns: make([]int, len(prog.Inst))} //nolint:gosec // a few thousand
}

func (m *matcher) match(name string) bool {
	at := 0
	for at < min(len(name), len(m.name)) && name[at] == m.name[at] {
		at++
	}
	for m.next = m.next[:at+1]; len(m.next[at]) > 0 && at < len(name); at++ {
		m.next = append(m.next, m.step(name, at))
	}
	m.name, m.ends = name[:at], false
	if at == len(name) {
		m.step(name, at)
	}
	return m.ends
}

// step consumes one character, or the end of a name, and returns the instructions that follow.
func (m *matcher) step(name string, at int) []uint32 {
	before, char := rune(-1), rune(-1)
	if at > 0 {
		before = rune(name[at-1])
	}
	if at < len(name) {
		char = rune(name[at])
	}
	m.turn++
	var out []uint32
	for _, pc := range m.next[at] {
		out = m.follow(out, pc, syntax.EmptyOpContext(before, char), char)
	}
	return out
}

// follow adds the instructions that are reachable from one without consuming a character.
func (m *matcher) follow(out []uint32, pc uint32, place syntax.EmptyOp, char rune) []uint32 {
	m.steps++
	if m.turns[pc] == m.turn {
		return out
	}
	m.turns[pc] = m.turn
	switch i := &m.prog.Inst[pc]; i.Op {
	case syntax.InstAlt, syntax.InstAltMatch:
		return m.follow(m.follow(out, i.Out, place, char), i.Arg, place, char)
	case syntax.InstCapture, syntax.InstNop:
		return m.follow(out, i.Out, place, char)
	case syntax.InstEmptyWidth:
		if syntax.EmptyOp(i.Arg)&^place == 0 {
			return m.follow(out, i.Out, place, char)
		}
	case syntax.InstMatch:
		m.ends = true
	case syntax.InstFail:
	case syntax.InstRune, syntax.InstRune1, syntax.InstRuneAny, syntax.InstRuneAnyNotNL:
		if i.MatchRune(char) {
			return append(out, i.Out)
		}
	}
	return out
}
