package keylist

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/policies"
)

// describe reads a file, and returns its keys with their line numbers or the error.
func describe(content string, f Format) string {
	var l List
	if err := l.Read("f", strings.NewReader(content), f); err != nil {
		return err.Error()
	}
	var keys []string
	for position, key := range l.all() {
		keys = append(keys, fmt.Sprintf("%d=%s", l.Place(position).Line, key))
	}
	return strings.Join(keys, " ")
}

func TestColumns(t *testing.T) {
	for _, c := range []struct{ file, column, want string }{
		{"a,1\r\n\r\n\"b, \"\"c\"\"\",2\r\n,\r\n", "1", `1=a 3=b, "c"`},
		{"1;a\r2;b,c", "2", "1=a 2=b,c"},
		{"\"a,b\"\nc\n", "1", "1=a,b 2=c"},
		{"\ufeffsep=;\nReport, final\n;\nn; ID \n1,5;a\nn; ID \n2;b\n", "id", "5=a 7=b"},
		{"id|note\na|\"two\nlines\"\nb|\n", "id", "2=a 4=b"},
		{"\xff\xfei\x00\t\x00n\x00\n\x00\xe9\x00\t\x001\x00", "i", "2=é"},
	} {
		if got := describe(c.file, Format{Column: c.column}); got != c.want {
			t.Errorf("%q: got %q, want %q", c.file, got, c.want)
		}
	}
	if got := describe("a;1,5\n", Format{Column: "1", Separator: ';'}); got != "1=a" {
		t.Errorf("with a separator: %q", got)
	}
}

func TestADoubtfulTableIsRejectedWithoutItsKeys(t *testing.T) {
	for _, c := range []struct{ file, column, want string }{
		{"secret;1,5\n", "1", "line 1 has both ',' and ';'"},
		{"id\nsecret, J\n", "id", "line 2 has 2 columns, but the first row has 1"},
		{"id,n\nsecret\n", "id", "line 2 has 1 column"},
		{"id,n\n,secret\n", "id", "line 2 has no key in column 1"},
		{"title\nid,n\na,1\n\"secret,1\nb,2\n", "id", "line 4 is not valid CSV"},
		{"id,n\n\"secret\nx\",1\n", "id", "line 2 contains a tab or a control character"},
		{"n,id\n1, secret\n", "id", "line 2 begins or ends with a space"},
		{"id,ID\nsecret,b\n", "id", "two columns of that name"},
		{"secret,1\n", "id", `no header row has the column "id"`},
		{"secret,1\n", "3", "line 1 has only 2 columns"},
		{"secret\n", "0", "numbered from 1"},
		{"id\n", "id", "no keys"},
		{"\n", "1", "no rows"},
		{"secret\tAnn\n", "", "pass --column"},
	} {
		got := describe(c.file, Format{Column: c.column})
		if !strings.Contains(got, c.want) || strings.Contains(got, "secret") {
			t.Errorf("%q: got %q, want %q", c.file, got, c.want)
		}
	}
}

func TestReadings(t *testing.T) {
	for line, want := range map[string]string{
		`a`: `[]`, `O'Neil`: `[]`, `""`: `[]`, `,a`: `[]`, `"a`: `[]`,
		`"a"`:            `["a"]`,
		`"a, ""b""" ;x`:  `["a, \"b\""]`,
		`a ,1`:           `["a"]`,
		`a,b;c|d`:        `["a" "a,b" "a,b;c"]`,
		`'a',`:           `["a"]`,
		`“a”`:            `["a"]`,
		`'007`:           `["007"]`,
		`="007",x`:       `["007"]`,
		`"=""007""",x`:   `["=\"007\"" "007"]`,
		`"{""id"":7}",x`: `["{\"id\":7}"]`,
	} {
		if got := fmt.Sprintf("%q", human.FirstCells([]byte(line))); got != want {
			t.Errorf("%s: got %s, want %s", line, got, want)
		}
	}
}

// The node must read the same keys at the same positions, or the line numbers would be wrong.
func FuzzRead(f *testing.F) {
	f.Add([]byte("id;n\r\n\"a;\"\"b\";1\n"), "id")
	f.Add([]byte("\ufeffa,b\r\r'c'\n=\"d\""), "")
	f.Add([]byte("sep=|\na|b\n"), "2")
	f.Fuzz(func(t *testing.T, content []byte, column string) {
		var l List
		if l.Read("f", bytes.NewReader(content), Format{Column: column}) != nil {
			return
		}
		lists := []*List{&l}
		for r := range l.OtherReadings(func(int) bool { return true }, nil) {
			lists = append(lists, &r.keys)
		}
		for _, list := range lists {
			var again List
			body, _ := io.ReadAll(list.Body())
			if err := again.Read("body", bytes.NewReader(body), Format{}); err != nil || again.Len() != list.Len() {
				t.Fatalf("%d keys are read again as %d: %v", list.Len(), again.Len(), err)
			}
			set, err := policies.ReadKeys(bytes.NewReader(body), "")
			if err != nil || !slices.EqualFunc(again.chunks, list.chunks, bytes.Equal) {
				t.Fatalf("the body %q changes: %v", body, err)
			}
			for _, key := range list.all() {
				if !set.Contains(key) {
					t.Errorf("the node misses the key %q", key)
				}
			}
		}
	})
}
