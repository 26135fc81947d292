package script

import (
	"fmt"
	"strings"
)

// column is the position of the arrow in a rewritten line.
const column = 42

// findings holds the actual outcome of each step, by line.
type findings map[int]*finding

type finding struct {
	step *step
	got  string
}

// note records a step's outcome. A scene that runs for several values has one text, so all runs
// must have the same outcome.
func (f findings) note(sc *scene, s *step, got string) error {
	if sc.word != "" {
		got = strings.ReplaceAll(got, sc.value, sc.word)
	}
	if old := f[s.line]; old != nil && old.got != got {
		return fmt.Errorf("line %d leads to %q and for %s to %q: use separate scenes", s.line, old.got, sc.value, got)
	}
	f[s.line] = &finding{s, got}
	return nil
}

// rewrite returns the script with the actual outcomes. Correct lines are unchanged.
func (f findings) rewrite(text string) string {
	var out []string
	lines := strings.Split(text, "\n")
	for i := 0; i < len(lines); i++ {
		found := f[i+1]
		if found == nil {
			out = append(out, lines[i])
			continue
		}
		end := found.step.last
		if old := strings.Join(lines[i:end], "\n"); outcomeOf(old) == found.got {
			out = append(out, old)
		} else {
			out = append(out, withOutcome(lines[i], found.got))
		}
		i = end - 1
	}
	return strings.Join(out, "\n")
}

// withOutcome formats a step with its outcome.
func withOutcome(line, got string) string {
	left, _, _ := strings.Cut(line, arrow)
	left = strings.TrimRight(left, " ")
	switch {
	case got == "":
		return left
	case strings.Contains(got, "\n"):
		return left + "\n" + tableMark + strings.ReplaceAll(got, "\n", "\n"+tableMark)
	}
	return fmt.Sprintf("%-*s%s %s", column, left+" ", arrow, got)
}
