package author

import (
	"path/filepath"
	"slices"
	"testing"
	"time"
)

func parseCase(t *testing.T, text string) *Case {
	t.Helper()
	cases, err := parseCases([]byte(text), "test")
	if err != nil || len(cases) != 1 {
		t.Fatalf("%s: %d cases, %v", text, len(cases), err)
	}
	return &cases[0]
}

func TestEveryCaseFileRunsOrIsReported(t *testing.T) {
	const text = `{"segments": [{}]}`
	dir := filepath.Join(t.TempDir(), "cases[1]")
	writeFiles(t, dir, map[string]string{
		"a.yaml": text + "\n---\n", "b.yml": text, "c.YAML": text, "d.json": text, "e/f.yaml": text, "g.yaml.txt": text, "h.yaml": "# empty",
	})
	var names, skipped []string
	cases, err := ReadCases(dir, func(file, _ string) { skipped = append(skipped, filepath.Base(file)) })
	for _, c := range cases {
		names = append(names, c.Name)
	}
	if err != nil || !slices.Equal(names, []string{"a", "b", "c", "d", "e/f"}) || !slices.Equal(skipped, []string{"g.yaml.txt", "h.yaml"}) {
		t.Errorf("read %q, skipped %q, %v", names, skipped, err)
	}
}

func TestCaseSetsTimeAndPartition(t *testing.T) {
	want := time.Date(2028, 3, 1, 0, 0, 0, 0, time.UTC).UnixMilli()
	for _, at := range []string{"2028-03-01", "2028-03-01T01:00:00+01:00", "2028-02-29 19:00 -0500", "2028-03-01 00:00:00.000 UTC", "1835481600000"} {
		p := parseCase(t, "now: "+at+"\npartition: 3\nsegments: [{age: 1s, first_age: 2s}]").pass()
		if s := p.Segments[0]; p.Now != want || p.Partition != 3 || s.MaxTimestamp != want-1000 || s.FirstTimestamp != want-2000 {
			t.Errorf("%s: %+v", at, p)
		}
	}
	c := parseCase(t, `
now: 2028-03-01
settings: {until: 2028-12-24}
partition: {index: 3, log_start: 50, delete_retention_ms: 7}
records: [{key: a, age: 1s, value: null, superseded: true}]`)
	b := c.batch()
	if b.Now != want || b.Partition != 3 || b.TombstoneHorizon != want-7 || c.Settings["until"] != "2028-12-24" {
		t.Errorf("%+v, %v", b, c.Settings)
	}
	if r := b.Records[0]; r.Offset != 50 || r.Timestamp != want-1000 || r.Value != nil || !r.Superseded {
		t.Errorf("%+v", r)
	}
}

func FuzzParseCases(f *testing.F) {
	f.Add("now: 2028-03-01\npartition: 3\nsegments: [{age: 1s, times: 2}]\nexpect: {expire: 0..1}")
	f.Add("settings: {a: [2028-03-01]}\nrecords: [{key: &k a, value: *k}]\n---\n")
	f.Fuzz(func(t *testing.T, text string) {
		cases, _ := parseCases([]byte(text), "fuzz")
		for _, c := range cases {
			if p, b := c.pass(), c.batch(); p.Now <= 0 || len(p.Segments) < len(c.Segments) || len(b.Records) < len(c.Records) {
				t.Errorf("%+v became %+v and %+v", c, p, b)
			}
		}
	})
}
