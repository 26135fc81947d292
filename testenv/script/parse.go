package script

import (
	"fmt"
	"strings"
)

// scene is a sequence of steps that runs in one World.
type scene struct {
	title string
	line  int
	steps []*step

	// In a scene that is played once for each of several values, word stands for
	// value.
	word, value string
}

// step is a line of a scene with its expected outcome.
type step struct {
	line, last int    // first and last line in the file, from 1
	name       string // set if the step may block while later steps run
	act        action
	want       string
}

const (
	sceneMark = "== "
	arrow     = "->"
	tableMark = "  " // indents the lines of a multi-line outcome
)

// parse parses a whole script, so that syntax errors are found before any step runs.
func parse(text string) ([]*scene, error) {
	var all, playing []*scene // playing holds the scenes of the last title
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	for i := 0; i < len(lines); i++ {
		at := i + 1
		if blank(lines[i]) {
			continue
		}
		if title, ok := strings.CutPrefix(lines[i], sceneMark); ok {
			var err error
			if playing, err = expandTitle(title, at); err != nil {
				return nil, fmt.Errorf("%d: %w", at, err)
			}
			all = append(all, playing...)
			continue
		}
		if len(playing) == 0 {
			return nil, fmt.Errorf("%d: a scene begins with a line \"%sTITLE\"", at, sceneMark)
		}
		for i+1 < len(lines) && strings.HasPrefix(lines[i+1], tableMark) {
			i++
		}
		for _, sc := range playing {
			s, err := parseStep(sc.fill(strings.Join(lines[at-1:i+1], "\n")))
			if err != nil {
				return nil, fmt.Errorf("%d: %w", at, err)
			}
			s.line, s.last = at, i+1
			sc.steps = append(sc.steps, s)
		}
	}
	return all, nil
}

func blank(line string) bool {
	return strings.TrimSpace(line) == "" || strings.HasPrefix(line, "#")
}

// expandTitle returns the scenes of a title: one, or one per value for a title such as "a copy at
// POINT, for POINT of copy.planned copy.started".
func expandTitle(title string, line int) ([]*scene, error) {
	head, loop, ok := strings.Cut(title, ", for ")
	if !ok {
		return []*scene{{title: title, line: line}}, nil
	}
	word, values, ok := strings.Cut(loop, " of ")
	if !ok || word == "" || word != strings.ToUpper(word) || !strings.Contains(head, word) {
		return nil, fmt.Errorf("a title for several values is \"... WORD ..., for WORD of VALUE VALUE\", not %q", title)
	}
	var out []*scene
	for v := range strings.FieldsSeq(values) {
		sc := &scene{line: line, word: word, value: v}
		sc.title = sc.fill(head)
		out = append(out, sc)
	}
	return out, nil
}

// fill replaces the scene's placeholder with its value.
func (sc *scene) fill(text string) string {
	if sc.word == "" {
		return text
	}
	return strings.ReplaceAll(text, sc.word, sc.value)
}

// parseStep parses a step with its outcome: "NAME: VERB WORDS -> OUTCOME".
func parseStep(text string) (*step, error) {
	s := &step{want: outcomeOf(text)}
	first, _, _ := strings.Cut(text, "\n")
	left, _, _ := strings.Cut(first, arrow)
	words := strings.Fields(left)
	if len(words) > 0 {
		if name, ok := strings.CutSuffix(words[0], ":"); ok {
			s.name, words = name, words[1:]
		}
	}
	var err error
	s.act, err = parseAction(words)
	return s, err
}

// outcomeOf returns the expected outcome, which follows the arrow or is on the lines below.
func outcomeOf(text string) string {
	first, table, _ := strings.Cut(text, "\n")
	_, beside, _ := strings.Cut(first, arrow)
	out := []string{strings.TrimSpace(beside)}
	for line := range strings.Lines(table) {
		out = append(out, strings.TrimSpace(line))
	}
	return strings.TrimSpace(strings.Join(out, "\n"))
}
