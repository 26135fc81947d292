package script

import (
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

// TestParse: a title may stand for several scenes, an outcome may have lines of its
// own.
func TestParse(t *testing.T) {
	scenes, err := parse("# c\n== at POINT, for POINT of copy.started copy.uploaded\na: fetch t 0 wait 5 epoch 1 -> held at POINT\n\nobjects\n  one\n  two\n== plain\nstop\n")
	if err != nil || len(scenes) != 3 || scenes[1].title != "at copy.uploaded" || scenes[2].title != "plain" {
		t.Fatalf("%d scenes, %v", len(scenes), err)
	}
	steps := scenes[1].steps
	if len(steps) != 2 || steps[0].name != "a" || steps[0].want != "held at copy.uploaded" || steps[1].want != "one\ntwo" {
		t.Fatalf("%+v, %+v", steps[0], steps[1])
	}
	if steps[0].line != 3 || steps[1].line != 5 || steps[1].last != 7 {
		t.Errorf("lines %d, and %d to %d", steps[0].line, steps[1].line, steps[1].last)
	}
}

// TestParseRejects checks that a syntax error is reported with its line.
func TestParseRejects(t *testing.T) {
	for text, want := range map[string]string{
		"fetch t 0":                     `1: a scene begins with a line "== TITLE"`,
		"== x\n\nfecth t 0":             `3: there is no verb "fecth"; the closest is "fetch"`,
		"== x\nfetch t":                 "2: the offset is missing; usage: fetch TOPIC OFFSET",
		"== x\nappend t many":           `2: the count must be a number, not "many"; usage: append TOPIC COUNT [producer ID] [seq N]`,
		"== x\nfetch t 0 epoch":         "2: epoch is missing",
		"== x\nfetch t 0 0":             `2: "0" is left over`,
		"== x\nfetch t/a 0":             `2: partition "a" is not a number`,
		"== x\npass by":                 `2: the time must be a duration such as 5s, not "by"`,
		"== x\nset t a":                 `2: "a" is not KEY=VALUE`,
		"== x\na: -> b":                 "2: there is no verb",
		"== x at P, for p of a\nstop":   "1: a title for several values",
		"== x, for P of a\nstop":        "1: a title for several values",
		"== x at P, for P of a\nstep P": `2: there is no verb "step"`,
	} {
		if _, err := parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

// TestRewrite: only outcomes that were wrong are written, and a scene for several
// values keeps its word.
func TestRewrite(t *testing.T) {
	const text = "== at POINT, for POINT of a.b c.d\nhold POINT\nroll t -> held at POINT\nlog t -> x\nobjects\n  old\n# end"
	found := findings{}
	for _, sc := range must(parse(text)) {
		for i, got := range []string{"", "held at " + sc.value, "", "one\ntwo at " + sc.value} {
			if err := found.note(sc, sc.steps[i], got); err != nil {
				t.Fatal(err)
			}
		}
	}
	want := strings.Replace(text, "log t -> x\nobjects\n  old", "log t\nobjects\n  one\n  two at POINT", 1)
	if got := found.rewrite(text); got != want {
		t.Errorf("rewritten:\n%s", got)
	}
	sc := must(parse(text))[1]
	if err := found.note(sc, sc.steps[2], "other"); err == nil {
		t.Error("different outcomes for one line")
	}
}

// must is for texts that are right.
func must(scenes []*scene, err error) []*scene {
	if err != nil {
		panic(err)
	}
	return scenes
}

// TestLedger: what must never be is seen, whatever a script expects.
func TestLedger(t *testing.T) {
	h, next := history{gen: 1}, history{gen: 2}
	l := newLedger()
	old, lost := l.next(h), l.next(h)
	l.sending(h, lost)
	l.acknowledged(h, 0, old)
	l.read(h, 0, old)
	l.read(h, 1, lost) // written, but never acknowledged
	l.read(h, 1, lost)
	if f := l.faults(); len(f) != 0 {
		t.Fatal(f)
	}
	fresh := l.next(next)
	l.acknowledged(next, 0, fresh)
	for what, do := range map[string]func(){
		"STALE: offset 0 of history 2":    func() { l.read(next, 0, old) },
		"STALE: offset 1 of history 2 na": func() { l.read(next, 1, lost) },
		"offset 0 was given twice":        func() { l.acknowledged(next, 0, l.next(next)) },
		"STALE: everything below 1 was d": func() { l.deleted(h, 1); l.read(h, 0, old) },
	} {
		l.found = nil
		do()
		if !slices.ContainsFunc(l.faults(), func(f string) bool { return strings.HasPrefix(f, what) }) {
			t.Errorf("%q: %v", what, l.faults())
		}
	}
	l.lose(h, 1)
	if _, end := l.bounds(h); end != tiers.Offset(1) {
		t.Errorf("ends at %d", end)
	}
}
