package erase

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/plugins/field"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/selection"
)

func long(n uint64) string { return string(binary.BigEndian.AppendUint64(nil, n)) }

// newTestSearcher compares places of the topic t with the words of a list. Schema 1 has the long id.
func newTestSearcher(t testing.TB, words string, places ...string) *searcher {
	t.Helper()
	list, err := ReadList(strings.NewReader(strings.ReplaceAll(words, " ", "\n")), ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	by := client.EraseBy{Format: "json"}
	for _, place := range places {
		target, err := client.ParseEraseTarget("t:" + strings.TrimPrefix(place, "t:"))
		if err != nil {
			t.Fatal(err)
		}
		by = with(by, target)
	}
	c, err := newComparer(by, field.Listing{Spelling: field.AsText, Has: list.Set.Contains}, list.Keys)
	if err != nil {
		t.Fatal(err)
	}
	lookup := func(id field.ID) (*field.Schema, error) {
		if id.Number != 1 {
			return nil, fmt.Errorf("schema %s is unknown", id)
		}
		const schema = `{"type": "record", "name": "Key", "fields": [{"name": "id", "type": "long"}]}`
		return field.Compile(field.Avro, field.File{Text: schema}, nil)
	}
	variants := list.variantSet(newBitmap(list.Set.Len()))
	return newSearcher(c.newJudge(lookup, lookup), searchPlan{Text: true}, variants, false)
}

// run examines pairs of a key and a value, where "" is null. It returns an x for each record that is
// selected and a dot for the others, followed by the findings with their two counts.
func (s *searcher) run(t testing.TB, pairs ...string) string {
	t.Helper()
	var out strings.Builder
	for i := 0; i < len(pairs); i += 2 {
		r := &batch.Record{Key: append([]byte(nil), pairs[i]...), Value: append([]byte(nil), pairs[i+1]...)}
		verdict, _ := s.judge.judge(r)
		out.WriteString(map[bool]string{true: "x", false: "."}[verdict == selection.Matches])
		if err := s.observe(r, verdict == selection.Matches); err != nil {
			t.Fatal(err)
		}
	}
	for _, f := range s.result() {
		fmt.Fprintf(&out, " %s %d/%d", f.Place, f.Records, f.Others)
	}
	return out.String()
}

func TestEveryKeyFormatIsFoundAndThenErased(t *testing.T) {
	const list = "ana 42 20000001 61616161-6161-6161-6161-616161616161"
	const envelope = `{"schema":{"type":"struct","version":42,"fields":[{"type":"int32","field":"id"}]},"payload":`
	start, end := long(1_800_000_000_000), long(1_800_000_060_000)
	frames := map[framing][2]string{
		unframed: {}, window: {"", start}, windowStore: {"", start + "\x00\x00\x00\x07"},
		session: {"", end + start}, outerJoin: {start + "\x01", ""},
	}
	for format, keys := range map[string][2]string{
		"text":            {"ana", "anabel"},
		"int":             {long(20000001)[4:], long(43)[4:]},
		"long":            {long(42), long(43)},
		"uuid":            {strings.Repeat("a", 16), strings.Repeat("b", 16)},
		"json":            {`"ana"`, `"anabel"`},
		"json:payload.id": {envelope + `{"id":42}}`, envelope + `{"id":43}}`},
		"schema:id":       {"\x00\x00\x00\x00\x01\x54", "\x00\x00\x00\x00\x01\x56"},
	} {
		for f, around := range frames {
			place := keyPlace + strings.TrimPrefix(strings.TrimSuffix(string(f)+"+"+format, "+text"), "+")
			if place == keyPlace {
				continue
			}
			records := []string{around[0] + keys[0] + around[1], "", around[0] + keys[1] + around[1], "v", "ana.martins", "v"}
			if got := newTestSearcher(t, list, "key").run(t, records...); got != "... "+place+" 1/0" {
				t.Errorf("the search for %s: %s", place, got)
			}
			if got := newTestSearcher(t, list, place).run(t, records...); got != "x.." {
				t.Errorf("by %s: %s", place, got)
			}
		}
	}
}

func TestSearchTellsCustomersFromChance(t *testing.T) {
	for name, c := range map[string]struct {
		list, place     string
		records         []string
		want, suggested string
	}{
		"a deleted row": {
			"42", "field=after.id",
			[]string{`{"id":42}`, `{"after":{"id":42}}`, `{"id":42}`, `{"before":{"id":42},"after":null}`, `{"id":42}`, ""},
			"x.. key=json:id 2/0 field=before.id 1/0", "t:field=after.id t:key=json:id t:field=before.id",
		},
		"orders with the numbers of customers": {
			"42 7", "field=c",
			[]string{"42", `{"c":1,"sum":42}`, "42", "", "7", `{"c":42}`, "7", ""},
			"..x. key 0/3 field=sum 0/1", "",
		},
		"a product":       {"42", "field=c", []string{"42", `{"id":42}`}, ". key 1/0 field=id 1/0", ""},
		"a renamed field": {"ana", "field=a", []string{"", `{"b":["ana"]}`}, ". field=b[*] 1/0", "t:field=a t:field=b[*]"},
		"a path without its envelope": {
			"42", "field=c", []string{"", `{"payload":{"c":42}}`}, ". field=payload.c 1/0", "t:field=c t:field=payload.c",
		},
		"a referrer":           {"ana", "key", []string{"bob", `{"by":"ana"}`}, ". field=by 0/1", ""},
		"case in the record":   {"a@b.org", "field=c", []string{"", `{"c":"A@b.org"}`}, ". field=c 1/0", ""},
		"case in the list":     {"Ana", "key", []string{"ana", "v", "Ana", "v"}, ".x key 1/0", ""},
		"a spreadsheet number": {"1001.0", "key", []string{"1001", "v", "10010", "v"}, ".. key 1/0", ""},
		"quotes":               {`"cust-8"`, "key", []string{"cust-8", "v"}, ". key 1/0", ""},
		"unknown binary keys":  {"42", "key", []string{"\x00\x00\x00\x00\x09\x54", "v"}, ". key 1/0", ""},
		"identifiers as names": {
			"ana 42", "field=c",
			[]string{"", `{"m":{"ana":{"n":42},"b@c.org":{"n":42},"user_ana":{"n":42}}}`},
			". elsewhere 1/0 field=m[*].n 1/0", "",
		},
	} {
		s := newTestSearcher(t, c.list, c.place)
		got := s.run(t, c.records...)
		if suggested := strings.Join(suggest("t", s.by, s.result()), " "); got != c.want || suggested != c.suggested {
			t.Errorf("%s: %q, suggesting %q", name, got, suggested)
		}
	}
}

func TestSamplingAndLimitsHideNoOpenFinding(t *testing.T) {
	s := newTestSearcher(t, "ana", "field=c")
	for i := range 2 * unsampledValues {
		s.run(t, "", `{"c":"bob","`+strings.Repeat("w", 1+i%100)+`":"ana"}`)
	}
	for i := range 100 {
		s.run(t, "", `{"`+strings.Repeat("x", 1+i)+`":"ana"}`)
	}
	var open int64
	for _, f := range s.result() {
		open += f.Records
	}
	if open != 100 || len(s.result()) > maxFindings+1 {
		t.Errorf("%d records at %d places", open, len(s.result()))
	}
}

func FuzzKeyReading(f *testing.F) {
	f.Add("session+json:a[*].b", `{"a":[{"b":42}]}`+long(1<<40)+long(1<<40))
	f.Add("outer-join+schema", long(1<<40)+"\x00\x00\x00\x00\x00\x01\x54")
	f.Fuzz(func(t *testing.T, text, key string) {
		r, err := parseKeyReading(text)
		if err != nil {
			return
		}
		if again, err := parseKeyReading(r.String()); err != nil || again.String() != r.String() {
			t.Errorf("%q became %q: %v", r, again, err)
		}
		if got := newTestSearcher(t, "42", keyPlace+text).run(t, key, key); got[0] == 'x' && got != "x" {
			t.Errorf("an erased record has findings: %s", got)
		}
	})
}

func TestKeyWhoseSchemaIDLooksLikeATimestampIsSearched(t *testing.T) {
	const key = "\x00\x00\x01\x86\xa1" + "\x80\x80\x80\x01" + "\x06ana" // schema 100001
	schema, err := field.Compile(field.Avro, field.File{Text: `{"type": "record", "name": "Key",
		"fields": [{"name": "order", "type": "long"}, {"name": "by", "type": "string"}]}`}, nil)
	s := newTestSearcher(t, "ana", "key")
	s.keys = field.NewDetector(func(field.ID) (*field.Schema, error) { return schema, err })
	if got := s.run(t, key, "v"); got != ". key=schema:by 1/0" {
		t.Error(got)
	}
}

func TestWrongKeyFormatLeavesAnOpenFinding(t *testing.T) {
	at := long(1_800_000_000_000)
	for _, c := range []struct{ place, key, want string }{
		{"key=window", long(42) + at, ". key=window+long 1/0"},
		{"key=window", "ana" + at + at, ". key=session 1/0"},
		{"key=window", "\x00\x00\x00\x00\x09\x54" + at, ". key 1/0"}, // an unknown schema
		{"key=text", `"ana"`, ". key=json 1/0"},
		{"key=int", "1001", ". key 1/0"},
		{"key=long", "\x00\x00\x00\x00\x01\x80\x80\x01", ". key=schema:id 1/0"},
		{"key=json:customer", `{"customer":7,"order":42}`, ". key=json:order 0/1"},
	} {
		if got := newTestSearcher(t, "ana 42 1001 8192", c.place).run(t, c.key, "v"); got != c.want {
			t.Errorf("%q by %s: %q, want %q", c.key, c.place, got, c.want)
		}
	}
}

func TestWindowOfASmallLongIsNotTakenForCustomerZero(t *testing.T) {
	at := long(0x1a3 << 32)
	got := newTestSearcher(t, "0", "key").run(t, long(42)+at, "v", long(0)[4:]+at+long(0)[4:], "v")
	if got != ".. key=window-store+int 1/0" {
		t.Error(got)
	}
}

func TestPlaceOmitsANameThatContainsAnIdentifier(t *testing.T) {
	for name, want := range map[string]string{
		"cartOfAna": "[*]", "anaOrders": "[*]", "user_bo.li": "[*]", "bo.li-cart": "[*]", "managerId": ".managerId",
	} {
		got := newTestSearcher(t, "ana bo.li", "field=c").run(t, "", `{"m":{"`+name+`":"ana"}}`)
		if got != ". field=m"+want+" 1/0" {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestSearchReportsAnOutageWithoutTheRecordsBytes(t *testing.T) {
	for _, r := range []*batch.Record{
		{Value: []byte("\x01ana@example.org, Lisbon")},
		{Key: []byte(long(123456)[4:] + long(1_800_000_000_000))},
	} {
		s, asked := newTestSearcher(t, "123456", "key=schema"), ""
		down := func(id field.ID) (*field.Schema, error) {
			asked = id.String()
			return nil, fmt.Errorf("%w: GET /%s", field.ErrUnavailable, id)
		}
		s.judge = s.newJudge(down, down)
		if err := s.observe(r, false); !errors.Is(err, field.ErrUnavailable) || strings.Contains(err.Error(), asked) {
			t.Errorf("schema %s: %v", asked, err)
		}
	}
}

func TestWildcardThatReachesOtherCustomersIsNotSuggested(t *testing.T) {
	s := newTestSearcher(t, "ana", "field=c")
	found := s.run(t, "", `{"c2":"ana"}`, "", `{"c":"bob","referrer":"ana"}`)
	if got := suggest("t", s.by, s.result()); found != ".. field=[*] 1/0 field=referrer 0/1" || got != nil {
		t.Errorf("%q, suggesting %q", found, got)
	}
}

func TestRequestByKeyDoesNotWaitForTheRegistry(t *testing.T) {
	unknown := errors.New("unknown")
	largeLong := func(i uint64) string { return long(i << 32) }
	for name, c := range map[string]struct {
		key     func(i uint64) string
		answer  error
		lookups int
		want    string
	}{
		"large numbers": {largeLong, unknown, maxMisses, ""},
		"outer joins":   {func(i uint64) string { return long(1<<40+i<<24) + "\x01bo" }, unknown, maxMisses, ""},
		"small numbers during an outage": {
			long, field.ErrUnavailable, 0, " key=long 1/0",
		},
		"large IDs during an outage": {
			func(i uint64) string { return long(i << 48) }, field.ErrUnavailable, 1, " elsewhere 100/0",
		},
		"Avro as long as a Long during an outage": {
			func(uint64) string { return "\x00\x00\x00\x00\x01\x0442" }, field.ErrUnavailable, 1, " elsewhere 100/0",
		},
		"Avro as long as a UUID during an outage": {
			func(uint64) string { return "\x00\x00\x00\x00\x01\x14customer-1" }, field.ErrUnavailable, 1, " elsewhere 100/0",
		},
		"Avro during an outage": {
			func(uint64) string { return "\x00\x00\x00\x00\x01\x54" }, field.ErrUnavailable, 1, " elsewhere 100/0",
		},
	} {
		s, lookups := newTestSearcher(t, "42", "key"), 0
		lookup := func(field.ID) (*field.Schema, error) { lookups++; return nil, c.answer }
		s.judge = s.newJudge(lookup, lookup)
		s.lookups.listIDs = func() (map[field.ID]bool, error) { return map[field.ID]bool{}, nil }
		for i := range uint64(100) {
			s.run(t, c.key(i+1), "v")
		}
		if got := s.run(t, "text", "v"); got != "."+c.want || lookups != c.lookups {
			t.Errorf("%s: %q after %d lookups", name, got, lookups)
		}
	}
}

func TestUnknownSchemaIDsDoNotHideALaterKey(t *testing.T) {
	const found = ". key=schema:id 1/0"
	avro := string(binary.AppendVarint([]byte{0, 0, 0, 0, 1}, 20000)) // as long as a Long
	for name, c := range map[string]struct {
		keys    uint64 // before the Avro key
		suffix  string // of those keys
		refusal error  // of the list
		want    string
	}{
		"after numbers":        {keys: 2000, want: found},
		"after composite keys": {keys: 2000, suffix: "ab", want: found},
		"without a list":       {keys: 100, refusal: field.ErrUnavailable, want: found},
		"too many without one": {keys: maxUnlistedMisses, refusal: field.ErrUnavailable, want: ". elsewhere 1/0"},
	} {
		s := newTestSearcher(t, "20000", "key")
		s.lookups.listIDs = func() (map[field.ID]bool, error) { return map[field.ID]bool{{Number: 1}: true}, c.refusal }
		s.run(t, "text", "v")
		for i := range c.keys {
			s.run(t, long((i+1)<<32)+c.suffix, "v")
		}
		if got := s.run(t, avro, "v"); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
