package rules

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
	"github.com/strandline-io/strandline/tiers"
)

const now = 1_800_000_000_000

type keySet []string

func (s keySet) Contains(key []byte) bool { return slices.Contains(s, string(key)) }

func begin(t *testing.T, text string, module Module) *Stage {
	t.Helper()
	set, err := Parse(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return set.Begin(t.Context(), Inputs{field.NewDecoder(field.JSON, nil), keySet{"42", "k"}, module, nil})
}

func record(value string) plugins.Record {
	return plugins.Record{
		Key: []byte("k"), Value: []byte(value), Timestamp: now - time.Hour.Milliseconds(),
		Headers: []plugins.Header{{Key: "h", Value: []byte("old")}, {Key: "h", Value: []byte("new")}, {Key: "none"}},
	}
}

// results returns "drop", "keep" or the new value of each record.
func results(t *testing.T, st *Stage, flags plugins.BatchFlags, records ...plugins.Record) (out []string) {
	t.Helper()
	for i := range records {
		records[i].Offset = tiers.Offset(i)
	}
	verdicts, err := st.Compact(&plugins.Batch{Now: now, Flags: flags, Records: records})
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range verdicts {
		switch {
		case v.Drop:
			out = append(out, "drop")
		case v.Replace != nil:
			out = append(out, string(v.Replace.Value))
		default:
			out = append(out, "keep")
		}
	}
	return out
}

func dropRule(condition string) string { return "- drop: |\n    " + condition }

// Negation swaps match and noMatch, and never turns anything else into a match.
func TestConditions(t *testing.T) {
	value := `{"n": 42, "s": "x", "yes": true, "z": null, "f": 1.5, "big": 9007199254740993, "huge": 1` +
		strings.Repeat("0", 30) + `, "o": {"a": 1}, "tags": ["a", "b"], "mixed": ["a", 1], "items": [{"q": 1}, {"q": 2}]}`
	for want, conditions := range map[outcome][]string{
		match: {
			`value.n == 42`, `value.n == 42.0`, `value.f > 1`, `value.yes`, `value.s != "y"`, `value["s"].startsWith("x")`,
			`value.z == null`, `value.o != null`, `has(value.z)`, `"a" in value.o`, `"b" in value.tags`, `value.n in [1, 42]`,
			`value.tags == ["a", "b"]`, `value.o == {"a": 1}`, `size(value.o) == 1`, `value.items.exists(i, i.q == 2)`,
			`value.o.all(k, k == "a")`, `value.no == 1 || value.yes`, `listed(value.n)`, `listed(key)`, `key.matches("^k$")`,
			`headers.h == "new"`, `headers.none == ""`, `age == duration("1h")`, `type(value.n) == int`,
			`timestamp < timestamp("2030-01-01T00:00:00Z")`, `"a" in value.mixed`,
		},
		noMatch: {
			`value.n == 41`, `value.big == 9007199254740992`, `has(value.no)`, `value.s == null`, `"c" in value.tags`,
			`listed(value.s)`, `"no" in headers`, `value.no == 1 && !value.yes`, `value.s in ["y", null]`,
		},
		skipped: {
			`value.no == 1`, `value.no != 1`, `value.no == null`, `value.n == "42"`, `value.s != 1`, `value.z != "x"`,
			`value.s`, `value.s > 1`, `value.n in ["42"]`, `"c" in value.mixed`, `has(value.no.a)`, `has(value.s.a)`,
			`has(value.z.a)`, `has(value.tags.a)`, `1 in value.o`, `value.s in value.s`, `value.tags == [1, 2]`,
			`value.tags[2] == "c"`, `value.huge == 1e30`, `value.huge != null`, `listed(value.f)`, `listed(value.z)`,
			`listed(value.no)`, `headers.no != "x"`, `value.items.all(i, i.q != "1")`, `value.o == value.tags`,
			`value.mixed.exists(m, m == "c")`, `has(value.huge.a)`,
		},
	} {
		for _, text := range conditions {
			negated := map[outcome]outcome{match: noMatch, noMatch: match, skipped: skipped}[want]
			st := begin(t, dropRule(text)+"\n"+dropRule("!("+text+")"), nil)
			results(t, st, 0, record(value))
			for i, want := range []outcome{want, negated} {
				if got := st.set.scope.evaluate(st.set.rules[i].when); got != want {
					t.Errorf("%s: got %d, want %d", st.set.rules[i].String(), got, want)
				}
			}
		}
	}
}

func TestMissingKeyTimeOrValueNeverMatches(t *testing.T) {
	st := begin(t, `
- drop: key != "x"
- drop: age > duration("1s")
- drop: timestamp < timestamp("2030-01-01T00:00:00Z")
- drop: "!has(value.a)"
- redact: [b]`, nil)
	results(t, st, plugins.BatchUncompacted, plugins.Record{Timestamp: -1})
	for _, count := range st.RuleReport().Rules {
		if count.Matched != 0 || count.Skipped != 1 {
			t.Errorf("%+v", count)
		}
	}
}

func TestCostlyConditionKeepsTheRecord(t *testing.T) {
	value := `{"l": [` + strings.Repeat("0,", 4000) + `0]}`
	manyFields, manyOperations := `value.l.all(a, size(value.l) > 0) || true`, `[value.l].all(l, l.all(a, l.all(b, true)))`
	for _, condition := range []string{manyFields, manyOperations} {
		st := begin(t, dropRule(condition), nil)
		if got := results(t, st, 0, record(value)); got[0] != "keep" || st.RuleReport().Rules[0].TooCostly != 1 {
			t.Errorf("%v, %+v", got, st.RuleReport())
		}
	}
}

func TestStage(t *testing.T) {
	st := begin(t, `# comment
- redact: [email, 'cards[*].number']
- drop: value.deleted == true
- redact: phone
  when: age > duration("2h")
- drop: key == "gone"`, nil)
	old, superseded, gone := record(`{"phone": 1}`), record("{"), record("{")
	old.Timestamp, superseded.Superseded, gone.Key = 0, true, []byte("gone")
	got := results(t, st, 0,
		record(`{"email": "a", "phone": 1, "cards": [{"number": 1}]}`), record(`{"email": "a", "deleted": true}`), old,
		record(`{"email": "REDACTED", "deleted": false}`), record(`{"deleted": true`), record(""), superseded, gone,
		plugins.Record{Key: []byte("gone")}, record(`{"cards": [`+strings.Repeat(`{"number":""},`, 99)+`{}]}`))
	want := []string{
		`{"email": "REDACTED", "phone": 1, "cards": [{"number": null}]}`, "drop", `{"phone": null}`,
		"keep", "keep", "keep", "drop", "drop",
		"keep", `{"cards": [` + strings.Repeat(`{"number":"REDACTED"},`, 99) + `{}]}`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
	wantReport := &plugins.RuleReport{
		Undecoded: 2, UndecodedOffset: 4, UndecodedCause: "the value is not valid JSON at byte 16",
		Rules: []plugins.RuleCount{
			{Line: 2, Rule: "redact email, cards[*].number", Matched: 3, Skipped: 3},
			{Line: 3, Rule: "drop when value.deleted == true", Matched: 1, Skipped: 3},
			{Line: 4, Rule: `redact phone when age > duration("2h")`, Matched: 1},
			{Line: 6, Rule: `drop when key == "gone"`, Matched: 1},
		},
	}
	if got := st.RuleReport(); !reflect.DeepEqual(got, wantReport) {
		t.Errorf("got %+v", got)
	}
}

func TestRedactionThatGrowsTooMuchIsCounted(t *testing.T) {
	st := begin(t, "- redact: '[*]'", nil)
	grown := record("[" + strings.Repeat(`"",`, 99) + "0]")
	if got := results(t, st, 0, grown); got[0] != "keep" || st.RuleReport().Undecoded != 1 {
		t.Errorf("%v, %+v", got, st.RuleReport())
	}
}

// keepAll is a module that keeps superseded records, and sets a header in the others.
type keepAll struct{ saw []string }

func (*keepAll) Manifest() plugins.Manifest                           { return plugins.Manifest{} }
func (m *keepAll) Repeat(b *plugins.Batch) ([]plugins.Verdict, error) { return m.Compact(b) }

func (m *keepAll) Compact(b *plugins.Batch) ([]plugins.Verdict, error) {
	verdicts := make([]plugins.Verdict, len(b.Records))
	for i, r := range b.Records {
		m.saw = append(m.saw, string(r.Value))
		if !r.Superseded {
			verdicts[i].Replace = &plugins.Replacement{SetHeaders: true}
		}
	}
	return verdicts, nil
}

func TestModuleSeesWhatTheRulesLeave(t *testing.T) {
	module := &keepAll{}
	old := record(`{"a": 1}`)
	old.Superseded = true
	st := begin(t, "- drop: has(value.x)\n- redact: a", module)
	got := results(t, st, 0, old, record(`{"x": 1}`), record(`{"a": ""}`))
	want := []string{`{"a": null}`, "drop", `{"a": "REDACTED"}`}
	if !slices.Equal(got, want) || !slices.Equal(module.saw, []string{want[0], want[2]}) {
		t.Errorf("got %q, and the module saw %q", got, module.saw)
	}
}

// dropFirst is a module whose verdicts depend on the position of a record in its batch.
type dropFirst []plugins.Capability

func (m dropFirst) Manifest() plugins.Manifest                         { return plugins.Manifest{Capabilities: m} }
func (m dropFirst) Repeat(b *plugins.Batch) ([]plugins.Verdict, error) { return m.Compact(b) }

func (dropFirst) Compact(b *plugins.Batch) ([]plugins.Verdict, error) {
	return append([]plugins.Verdict{{Drop: true}}, make([]plugins.Verdict, len(b.Records)-1)...), nil
}

// The rewrite repeats only the replaced records, so a module sees them in other positions.
func TestModuleCannotUndoARedactionDuringTheRewrite(t *testing.T) {
	for _, module := range []dropFirst{nil, {plugins.MayReplace}} {
		verdicts, err := begin(t, "- redact: a", module).Repeat(&plugins.Batch{Records: []plugins.Record{record(`{"a":1}`)}})
		if err != nil || verdicts[0].Drop || verdicts[0].Replace == nil {
			t.Errorf("%v: %+v, %v", module, verdicts, err)
		}
	}
}

func TestUnavailableRegistryOrCancellationEndsThePass(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	set, _ := Parse("- drop: key == 'x'\n- redact: a\n- drop: key == 'k'")
	st := set.Begin(ctx, Inputs{Decoder: field.NewDecoder(field.Avro, func(field.ID) (*field.Schema, error) {
		return nil, field.ErrUnavailable
	})})
	b := &plugins.Batch{Records: []plugins.Record{record("\x00\x00\x00\x00\x01")}}
	if _, err := st.Compact(b); !errors.Is(err, field.ErrUnavailable) {
		t.Error(err)
	}
	cancel()
	if _, err := st.Compact(b); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

var mistakes = map[string]string{
	"":                                       "there are no rules",
	"drop: value.a":                          "line 1, column 1: expected a list",
	"- drop:value.a":                         "line 1, column 3: expected \"drop: CONDITION\"",
	"- dorp: value.a":                        `line 1, column 3: unknown key "dorp"`,
	"- drop: value.a\n  drop: value.b":       "line 2, column 3: the rule has drop twice",
	"- drop: value.a\n  when: value.b":       "line 2, column 9: when belongs to redact",
	"- redact: [a]\n- when: value.b":         "line 2, column 3: the rule has neither",
	"- redact: [a]\n  when:":                 "expected a condition",
	"- redact: []":                           "line 1, column 11: expected the paths",
	"- redact: a, b":                         `line 1, column 11: invalid path "a, b"`,
	"- redact: [a, value.b]":                 "line 1, column 15: a path starts inside the value",
	"- redact: [a[*].b]":                     "line 1: invalid YAML: put a path with brackets in single quotes",
	"- redact: [a]\n\twhen: value.b":         "line 2: invalid YAML: the line is indented with a tab",
	"- drop: value.a\n---\n- drop: value.b":  "line 3, column 1: a second YAML document",
	"- drop: ! value.keep":                   "line 1, column 9: YAML gives a leading !",
	"- drop:\n    ! value.keep":              "line 2, column 5: YAML gives a leading !",
	"- drop: !value.keep || value.a":         "single quotes",
	"- drop: !has(value.a)":                  "single quotes",
	`- drop: "a" == key`:                     "line 1: invalid YAML: put the whole condition in single quotes",
	`- drop: value.a == "x #y"`:              `if the " #" is part of the condition`,
	"- drop: value.a // why\n    && value.b": "hides all that follows",

	"- drop: >\n    value.a // why\n    && value.b\n      && value.c": "hides all that follows",

	"- drop: value.größe > 1":              "in brackets",
	"- drop: true":                         "line 1, column 9: the condition does not depend on the record",
	"- drop: key":                          "the condition has the type string",
	"\n- drop: value.a && deleted":         "line 2, column 20: undeclared reference to 'deleted'",
	"- drop: 'value.a && key == 1'":        "line 1, column 25: found no matching overload for '_==_'",
	"- drop: |\n    value.a &&\n     nope": "line 3, column 6: undeclared reference",
	"- drop: value.a = 1":                  "line 1, column 17: Syntax error",
	`- drop: age > duration("1w")`:         "the largest unit is days",
	`- drop: key.matches("(")`:             "invalid matches argument",
	"- drop: key.matches(value.a)":         "must be a string literal",

	"- redact: [a]\n- drop: key == 'x' || value.a.b":      "line 2, column 23: the condition depends on a, which line 1",
	"- drop: value.a == value.c\n- redact: [a.b]":         "depends on a.b",
	"- drop: has(value.a.b)\n- redact: [a.b]":             "depends on a.b",
	"- drop: value[key] == 1\n- redact: [a]":              "depends on a",
	"- drop: size(value.a) == 0\n- redact: [a.b]":         "depends on a.b",
	"- drop: value.l.all(i, i.e)\n- redact: ['l[*].e']":   "depends on l[*].e",
	"- drop: key == [value][0].a\n- redact: [a]":          "depends on a",
	"- drop: value.l.all(value, .value.a)\n- redact: [a]": "depends on a",
	"- redact: [a]\n  when: value.b != ''\n- redact: [b]": "depends on b",
}

func TestMistakes(t *testing.T) {
	for text, want := range mistakes {
		_, err := Parse(text)
		if _, ok := errors.AsType[*Mistake](err); !ok || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

func TestAcceptedFiles(t *testing.T) {
	for _, text := range []string{
		"\ufeff---\r\n- drop: value.a # why\r\n---\r\n",
		"- drop: key == 'http://a'\n- drop: |\n    value.a // why\n    && value.b // because",
		`[{"drop": "!value.a"}, {"redact": ["b"]}]`,
		"- redact: [a]\n  when: value.a.endsWith('.org')",
		"- drop: has(value.a) && value.a != null && value.a.c\n- redact: [a.b]",
		"- drop: size(value.l) > 1 && value.l.all(i, i.f)\n- redact: ['l[*].e']",
	} {
		begin(t, text, nil)
	}
}

func TestRulesAreCheckedAgainstSchemas(t *testing.T) {
	var versions []*field.Schema
	for _, fields := range []string{
		`{"name": "old", "type": "string"}, {"name": "plan", "type": "string"}`,
		`{"name": "new", "type": "string"}, {"name": "plan", "type": {"type": "enum", "name": "P", "symbols": ["A"]}}`,
	} {
		text := `{"type": "record", "name": "R", "fields": [` + fields + `]}`
		schema, err := field.Compile(field.Avro, field.File{Text: text}, nil)
		if err != nil {
			t.Fatal(err)
		}
		versions = append(versions, schema)
	}
	for text, want := range map[string]string{
		"- redact: [old, new]\n- drop: value.plan == 'A'": "<nil>",
		"- redact: [old, newer]":                          "line 1, column 17: no schema of the topic has the field newer",
		"- drop: key == '' || !has(value.pan)":            "no schema of the topic has the field pan",
		"- redact: [plan]":                                "line 1, column 12: plan cannot be redacted",
	} {
		if err := begin(t, text, nil).set.CheckSchemas(versions); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

// Whatever is accepted leaves its own output alone, and drops nothing in a second pass.
func FuzzRules(f *testing.F) {
	const value = `{"a": {"b": "x", "c": true}, "b": 1, "l": [{"e": "y", "f": true}]}`
	f.Add("- drop: value.b == 2\n- redact: [a.b, 'l[*].e']\n  when: value.l.exists(i, i.f) && !listed(value.b)", value)
	for text := range mistakes {
		f.Add(text, value)
	}
	f.Fuzz(func(t *testing.T, text, value string) {
		if _, err := Parse(text); err != nil {
			return
		}
		st := begin(t, text, nil)
		if first := results(t, st, 0, record(value))[0]; first != "drop" && first != "keep" {
			if second := results(t, st, 0, record(first))[0]; second != "keep" {
				t.Errorf("%s became %s, and then %s", value, first, second)
			}
		}
	})
}

func TestDropConditionMustNotReadAFieldThatTheModuleEdits(t *testing.T) {
	set, err := Parse("- drop: value.user.email == 'x'\n- redact: a\n  when: value.b == 1")
	if err != nil {
		t.Fatal(err)
	}
	for path, rejected := range map[string]bool{"user.email": true, "user": true, "user.name": false, "b": false} {
		m := plugins.Manifest{Fields: []string{path}}
		reading := set.CheckEditedFields(m)
		m.Capabilities = []plugins.Capability{plugins.MayReplace}
		if editing := set.CheckEditedFields(m); reading != nil || (editing != nil) != rejected {
			t.Errorf("%s: %v for a module that reads it, and %v for one that edits", path, reading, editing)
		}
	}
}
