package policyfile

import (
	"fmt"
	"strings"
	"testing"
)

var mistakes = map[string]string{
	"":                                     "no topics",
	"topics: [{name: a, rule: r}]":         "line 1: field rule not found",
	"topics: [{prefix: ''}]":               "either a name or a prefix",
	"topics: [{name: a}, {name: a}]":       "listed twice",
	"topics: [{name: a}]\n---\ntopics: []": "second YAML document",
	"topics: [{name: a, retention: {dataset: d}}]": `datasets has no "d"`,

	"topics: [{name: a, settings: {strandline.compaction.rules: x}}]": "cannot be among",

	"topics: [{name: a, retention: {module: 'https://a/b.wasm'}}]": `needs "sha256: DIGEST"`,

	"topics:\n- name: a\n  rules:\n  - drop: key == 'a'":     "line 4: rules takes a path",
	"topics:\n- name: a\n  rules: |\n    - drop: key == 'a'": "line 3: rules takes a path",
	"topics: [{name: a, retention: keep.wasm}]":              "line 1: expected a mapping such as {module:",
	"topics: {name: a}":        "line 1: expected a list",
	"topics: [{name: [a, b]}]": "line 1: expected a single value",
}

func TestMistakesAreRejected(t *testing.T) {
	for text, want := range mistakes {
		if _, err := Parse(text); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

// No entry hides another one.
func FuzzParse(f *testing.F) {
	f.Add("topics: [{prefix: a}, {prefix: abc}, {prefix: ab}, {name: ab}]")
	f.Fuzz(func(t *testing.T, text string) {
		file, err := Parse(text)
		if err != nil {
			return
		}
		for i, e := range file.Topics {
			topic := e.Name
			if topic == "" {
				topic = e.Prefix + "\xff"
			}
			if got := file.EntryOf(topic); got != i && !strings.Contains(text, "binary") {
				t.Errorf("%q gets the entry %d, want %d", topic, got, i)
			}
		}
	})
}
