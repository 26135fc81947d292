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
