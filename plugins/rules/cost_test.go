package rules

import (
	"errors"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
)

var largeValue = `{"s": "` + strings.Repeat("a", 900_000) + `", "l": [` + strings.Repeat("0,", 4000) + `0], "n": 0.` +
	strings.Repeat("1", 100_000) + `, "o": {"` + strings.Repeat(`\n`, 50_000) + `": 1}}`

func chain(start, link string, n int) string {
	return "size(" + start + strings.Repeat(link, n) + "[0]) > 0"
}

// costly maps conditions to what they do with largeValue.
var costly = []struct{ name, condition, want string }{
	{"growing string", chain("[value.s]", ".map(x,x+x+x+x)", 14), "too costly"},
	{"growing list", chain("[value.l]", ".map(x,x+x+x+x)", 14), "too costly"},
	{"shared lists", chain("[key]", ".map(x,[x,x,x,x])", 20), "too costly"},
	{"growing type", chain("[key]", ".map(x,{x:x})", 40), "too costly"},
	{"long sum", "size(value.s" + strings.Repeat("+key", 40) + ") > 0", "too costly"},
	{"conversions", "[value.s].all(s, value.l.all(i, size(bytes(s)) > 0))", "too costly"},
	{"long number", "value.l.all(i, value.n > 0)", "keep"},
	{"long name", "value.l.all(i, !has(value.o.a))", "drop"},
	{"constants", "value.l.all(i, " + strings.Repeat("true&&", 1000) + "true)", "too costly"},
	{"slow pattern", `value.s.matches("(a?){900}(a?){900}b")`, "too costly"},
	{"large pattern", `key.matches("` + strings.Repeat("a{999}", 2000) + `")`, "refused"},
	{"folded ranges", `key.matches("(?i)` + strings.Repeat("[B-\U0001e942]", 1000) + `")`, "refused"},
	{"deep nesting", strings.Repeat("[", 8000), "refused"},
	{"ordinary pattern", `!value.s.matches("[\\w.+-]+@[\\w-]+\\.com")`, "drop"},
	{"ordinary loops", `value.l.filter(i, i in [0, 1]).map(i, key + string(i)).all(s, s.endsWith("0"))`, "drop"},
}

// runCapped compiles and evaluates a condition, and fails if that allocates too much, garbage included.
func runCapped(t *testing.T, condition string) (result string) {
	t.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	result = "refused"
	if set, err := Parse(dropRule(condition)); err == nil {
		st := set.Begin(t.Context(), Inputs{Decoder: field.NewDecoder(field.JSON, nil), DataSet: keySet{}})
		result = results(t, st, 0, record(largeValue))[0]
		if st.RuleReport().Rules[0].TooCostly > 0 {
			result = "too costly"
		}
	}
	runtime.ReadMemStats(&after)
	if used := (after.TotalAlloc - before.TotalAlloc) >> 20; used > 256 {
		t.Errorf("the condition allocated %d MiB", used)
	}
	return result
}

func TestNoConditionTakesMuchMemoryOrTime(t *testing.T) {
	for _, c := range costly {
		t.Run(c.name, func(t *testing.T) {
			if got := runCapped(t, c.condition); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

func TestSearchesAndDryRunsRefuseAConditionThatIsUsuallyTooCostly(t *testing.T) {
	const condition = `key.matches("(a?){900}(a?){900}b")`
	records := slices.Repeat([]plugins.Record{{Key: make([]byte, 1<<16), Value: []byte("1")}}, 100)
	for flags, want := range map[plugins.BatchFlags]error{0: nil, plugins.BatchDryRun: ErrTooCostly} {
		_, err := begin(t, dropRule(condition), nil).Compact(&plugins.Batch{Flags: flags, Records: records})
		if !errors.Is(err, want) {
			t.Errorf("flags %d: got %v, want %v", flags, err, want)
		}
	}
	filter, _ := ParseFilter(condition)
	for i := range records {
		if _, err := filter.Matches(&records[i], now, nil); errors.Is(err, ErrTooCostly) != (i >= 9) {
			t.Fatalf("record %d: %v", i, err)
		}
	}
}

// Repeating a part is what makes a condition expensive, and mutation alone rarely does that.
func FuzzConditionCost(f *testing.F) {
	f.Add("size([value.s]", ".map(x,x+x)", "", "", "[0]) > 0", uint8(30))
	f.Add("", "[1,2].all(x,", "key != ''", ")", "", uint8(8))
	f.Add("key in ", "[{1:", "value", "}]", "", uint8(10))
	f.Add("key.matches('", "(a", "b", "){2}", "')", uint8(5))
	f.Fuzz(func(t *testing.T, start, opening, middle, closing, end string, n uint8) {
		runCapped(t, start+strings.Repeat(opening, int(n))+middle+strings.Repeat(closing, int(n))+end)
	})
}
