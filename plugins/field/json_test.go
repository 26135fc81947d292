package field

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"

	"pgregory.net/rapid"
)

// drawJSON returns a JSON text, and the text that redacting the paths must give.
func drawJSON(t *rapid.T, paths []Path, depth int) (before, after string) {
	space := func() string { return rapid.SampledFrom([]string{"", "", " ", "\n\t"}).Draw(t, "space") }
	below := func(name string, index int) (rest []Path) {
		for _, p := range paths {
			if len(p) > 0 && (p[0].Index == Every || p[0] == Step{name, index}) {
				rest = append(rest, p[1:])
			}
		}
		return rest
	}
	if depth == 3 || depth > 0 && rapid.Bool().Draw(t, "scalar") {
		before = rapid.SampledFrom([]string{
			`""`, `"x\"}\\"`, `"\u00e9 and é, with more text"`, "true", "null", "-0.10e+1", "123456789012345678901234567890",
		}).Draw(t, "value")
		after = before
	} else {
		brackets := rapid.SampledFrom([]string{"{}", "{}", "[]"}).Draw(t, "brackets")
		before, after = brackets[:1], brackets[:1]
		for i := range rapid.IntRange(0, 4).Draw(t, "children") {
			lead, rest := strings.Repeat(",", min(i, 1))+space(), below("", i)
			if brackets == "{}" {
				name := rapid.SampledFrom([][2]string{{"a", "a"}, {"a", `\u0061`}, {"b", "b"}, {"A", "A"}}).Draw(t, "name")
				lead, rest = lead+`"`+name[1]+`"`+space()+":"+space(), below(name[0], ByName)
			}
			was, is := drawJSON(t, rest, depth+1)
			before, after = before+lead+was, after+lead+is
		}
		end := space() + brackets[1:]
		before, after = before+end, after+end
	}
	for _, p := range paths {
		if len(p) == 0 && before[0] == '"' {
			after = `"REDACTED"`
		} else if len(p) == 0 {
			after = "null"
		}
	}
	return before, after
}

func TestJSONEditChangesOnlyTheNamedFields(t *testing.T) {
	d := NewDecoder(JSON, nil)
	steps := rapid.SampledFrom([]Step{{"a", ByName}, {"b", ByName}, {Index: Every}, {Index: 1}})
	rapid.Check(t, func(t *rapid.T) {
		var paths []Path
		for _, p := range rapid.SliceOfN(rapid.SliceOfN(steps, 1, 3), 1, 3).Draw(t, "paths") {
			paths = append(paths, p)
		}
		before, want := drawJSON(t, paths, 0)
		if got := mustRedact(t, d, []byte(before), paths...); string(got) != want {
			t.Fatalf("%s became %s, want %s", before, got, want)
		}
	})
}

func TestJSONValues(t *testing.T) {
	got := mustDecode(t, NewDecoder(JSON, nil), []byte(` {"a": 1, "\u0061": "\u00e9\n", "n": [9007199254740993,
		18446744073709551615, 18446744073709551616, 1.5, 1e999], "o": {"t": true, "z": null}} `))
	want := map[string]any{
		"a": "é\n", "n": []any{int64(9007199254740993), uint64(math.MaxUint64), nil, 1.5, nil},
		"o": map[string]any{"t": true, "z": nil},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v", got)
	}
}

func TestJSONLimits(t *testing.T) {
	d := NewDecoder(JSON, nil)
	nested := func(n int) string { return strings.Repeat("[", n) + strings.Repeat("]", n) }
	for text, want := range map[string]error{
		nested(MaxDepth): nil, nested(MaxDepth + 1): errDepth, "[" + strings.Repeat("0,", MaxFields) + "0]": errFields,
	} {
		if _, err := d.Decode([]byte(text), nil); !errors.Is(err, want) {
			t.Errorf("%.10s: got %v, want %v", text, err, want)
		}
	}
}

func FuzzJSON(f *testing.F) {
	for _, seed := range []string{
		`{"a":[1,-2.5e3,"x\u00e9\"",{"b":null}],"a":false}`, "", " ", "{", `{"a"}`, `{"a":1,}`, "[1,]", "[1 2]", "01", "-",
		"1.", "1e", ".5", "tru", "nulll", `"\x"`, `"\u12g4"`, "\"12345678\n\"", "\"\xff\"", `"123456789`, "{}{}", "\ufeff{}",
	} {
		f.Add([]byte(seed))
	}
	d := NewDecoder(JSON, nil)
	f.Fuzz(func(t *testing.T, text []byte) {
		v, err := d.Decode(text, nil)
		if valid := json.Valid(text) && utf8.Valid(text); valid != (err == nil) && !errors.Is(err, errDepth) {
			t.Fatalf("%q: valid is %t, but got %v", text, valid, err)
		}
		if err != nil {
			return
		}
		var want any
		hasNumbers := bytes.ContainsAny(text, "0123456789") // the library rounds them
		if !hasNumbers && json.Unmarshal(text, &want) == nil && !reflect.DeepEqual(native(v), want) {
			t.Errorf("%q was read as %v", text, native(v))
		}
		if after := mustRedact(t, d, text, Path{{"a", ByName}}, Path{{Index: Every}, {Index: 0}}); !json.Valid(after) {
			t.Errorf("%q became %q", text, after)
		}
	})
}
