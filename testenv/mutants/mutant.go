package mutants

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"
)

// defaultLimit is the test timeout of a mutant without a limit header. Some simulations take 30 s on a busy machine.
const defaultLimit = 2 * time.Minute

// Mutant is one broken rule, and the tests that must notice.
type Mutant struct {
	Name    string   // file name without the suffix
	Rules   []string // labels from package documentation, or subject areas
	Package string   // package of the tests, such as ./tiers/plan
	Run     string   // pattern for go test -run
	Breaks  string   // one sentence that describes the injected bug
	Limit   time.Duration
	// HangKills counts a test timeout as a kill, for rules that guarantee termination.
	HangKills bool
	Hunks     []Hunk
}

// Hunk replaces lines of a file. Comparisons ignore leading and trailing white space.
type Hunk struct {
	File     string // relative to the root of the module
	Old, New []string
}

// Parse reads a mutant: "key: value" headers, an empty line, then hunks. A hunk is a line "@
// path/of/file.go" followed by diff lines prefixed with " ", "-" or "+". Empty lines and #
// comments are ignored.
func Parse(name, text string) (Mutant, error) {
	m := Mutant{Name: name, Limit: defaultLimit}
	head, body, _ := strings.Cut(text, "\n\n")
	if err := m.parseHead(head); err != nil {
		return m, fmt.Errorf("%s: %w", name, err)
	}
	if err := m.parseHunks(body); err != nil {
		return m, fmt.Errorf("%s: %w", name, err)
	}
	if err := m.valid(); err != nil {
		return m, fmt.Errorf("%s: %w", name, err)
	}
	return m, nil
}

func (m *Mutant) parseHead(head string) error {
	seen := map[string]bool{}
	for line := range strings.Lines(head) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		key, value, ok := strings.Cut(line, ":")
		value = strings.TrimSpace(value)
		if !ok || value == "" {
			return fmt.Errorf("%q is not a key: value header", line)
		}
		if seen[key] {
			return fmt.Errorf("%s is given twice", key)
		}
		seen[key] = true
		if err := m.set(key, value); err != nil {
			return err
		}
	}
	return nil
}

func (m *Mutant) set(key, value string) (err error) {
	switch key {
	case "rules":
		for r := range strings.SplitSeq(value, ",") {
			m.Rules = append(m.Rules, strings.TrimSpace(r))
		}
	case "package":
		m.Package = value
	case "run":
		m.Run = value
		_, err = regexp.Compile(value)
	case "breaks":
		m.Breaks = value
	case "limit":
		m.Limit, err = time.ParseDuration(value)
	case "hang":
		m.HangKills = value == "kills"
		if !m.HangKills {
			err = fmt.Errorf("hang is %q: the only valid value is kills", value)
		}
	default:
		err = fmt.Errorf("unknown key %q", key)
	}
	return err
}

func (m *Mutant) parseHunks(body string) error {
	for line := range strings.Lines(body) {
		line = strings.TrimRight(line, "\r\n")
		if strings.TrimSpace(line) == "" || line[0] == '#' {
			continue
		}
		if file, ok := strings.CutPrefix(line, "@ "); ok {
			m.Hunks = append(m.Hunks, Hunk{File: strings.TrimSpace(file)})
			continue
		}
		if len(m.Hunks) == 0 {
			return fmt.Errorf("%q comes before the first line \"@ file\"", line)
		}
		h := &m.Hunks[len(m.Hunks)-1]
		switch line[0] {
		case ' ', '\t':
			h.Old, h.New = append(h.Old, line), append(h.New, line)
		case '-':
			h.Old = append(h.Old, line[1:])
		case '+':
			h.New = append(h.New, line[1:])
		default:
			return fmt.Errorf("%q begins with none of blank, -, +, @ and #", line)
		}
	}
	return nil
}

// valid checks that the mutant is complete.
func (m *Mutant) valid() error {
	switch {
	case len(m.Rules) == 0 || slices.Contains(m.Rules, ""):
		return errors.New("rules: name the rules that the mutant breaks")
	case !strings.HasPrefix(m.Package, "./"):
		return fmt.Errorf("package: %q does not begin with ./", m.Package)
	case m.Run == "":
		return errors.New("run: name the tests that must fail")
	case m.Breaks == "":
		return errors.New("breaks: describe the injected bug")
	case m.Limit <= 0:
		return fmt.Errorf("limit: %s is not positive", m.Limit)
	case len(m.Hunks) == 0:
		return errors.New("the mutant has no hunk")
	}
	for i, h := range m.Hunks {
		switch {
		case path.Clean(h.File) != h.File || path.IsAbs(h.File) || strings.HasPrefix(h.File, "..") || path.Ext(h.File) != ".go":
			return fmt.Errorf("hunk %d: %q is not a Go file below the root of the module", i+1, h.File)
		case strings.HasSuffix(h.File, "_test.go"):
			return fmt.Errorf("hunk %d: %s is a test: a mutant breaks the product", i+1, h.File)
		case len(h.Old) == 0:
			return fmt.Errorf("hunk %d of %s: it names no line of the file", i+1, h.File)
		case slices.Equal(trimmed(h.Old), trimmed(h.New)):
			return fmt.Errorf("hunk %d of %s: it changes nothing", i+1, h.File)
		}
	}
	return nil
}

// Apply returns the mutated files by path. read returns an unmodified file of the module. An error
// names the hunk that no longer matches.
func (m *Mutant) Apply(read func(file string) (string, error)) (map[string]string, error) {
	out := map[string]string{}
	for i, h := range m.Hunks {
		text, ok := out[h.File]
		if !ok {
			var err error
			if text, err = read(h.File); err != nil {
				return nil, fmt.Errorf("%s: hunk %d: %w", m.Name, i+1, err)
			}
		}
		text, err := h.apply(text)
		if err != nil {
			return nil, fmt.Errorf("%s: hunk %d of %s: %w", m.Name, i+1, h.File, err)
		}
		out[h.File] = text
	}
	return out, nil
}

func (h *Hunk) apply(text string) (string, error) {
	lines := strings.Split(text, "\n")
	have, old := trimmed(lines), trimmed(h.Old)
	at, n := -1, 0
	for i := 0; i+len(old) <= len(have); i++ {
		if slices.Equal(have[i:i+len(old)], old) {
			at, n = i, n+1
		}
	}
	switch {
	case n == 0:
		return "", fmt.Errorf("the text was not found; update the hunk to match the current code:\n\t%s", strings.Join(old, "\n\t"))
	case n > 1:
		return "", fmt.Errorf("the text occurs %d times; add context lines:\n\t%s", n, strings.Join(old, "\n\t"))
	}
	return strings.Join(slices.Concat(lines[:at], h.New, lines[at+len(old):]), "\n"), nil
}

func trimmed(lines []string) []string {
	out := make([]string, len(lines))
	for i, l := range lines {
		out[i] = strings.TrimSpace(l)
	}
	return out
}

// files returns the files that m changes, in order.
func files(changed map[string]string) []string { return slices.Sorted(maps.Keys(changed)) }
