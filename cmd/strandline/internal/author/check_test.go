package author

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/plugins"
)

// TestCheckDetectsFaults checks that Check detects and explains each kind of fault.
func TestCheckDetectsFaults(t *testing.T) {
	h := openHost(t)
	module := build(t, create(t, "go", "careless", filepath.Join("testdata", "careless")))
	const two = "segments: [{age: 9d}, {age: 1d}]\n"
	for text, want := range map[string]string{
		two:                                        "",
		two + "settings: {do: room}":               "must return status -4 when its output buffer is too small: ",
		two + "settings: {do: end}":                "trailing bytes change its output",
		two + "settings: {do: fuel}":               "stay below a third",
		two + "settings: {do: flag}":               "failed on empty input",
		two + "expect: {expire: 1}":                "segment 1: the policy decided keep (nothing to do), expected expire",
		two + "expect: {expire: 2}":                "index 2 is out of range; the last index is 1",
		two + "expect: {drop: 1}":                  `"drop": use offload`,
		two + "expect: {expire: 1, offload: 0..1}": "1 has two expected results, expire and offload",
		two + "envelope: {cut: {ER4: 0}}":          "segment 0: the policy's action keep is blocked by nothing, but the test case expects it to be blocked by ER4",
		two + "error: E_STATUS":                    "the policy succeeded, but the case expects the error E_STATUS",
		two + "settings: {do: .nan}":               "cannot be converted to JSON",
		"segments: [{first_age: 1d}]":              `require "needs"`,
		"records: [{key: a}]":                      "not a compaction policy",
		"records: [{key: a}]\nerror: E_CONFIG":     "expects the error E_CONFIG, but",
	} {
		cases, err := parseCases([]byte(text), "test")
		if err != nil || len(cases) != 1 {
			t.Fatalf("%s: %v", text, err)
		}
		err = Check(t.Context(), h, module, cases[0])
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

// TestCasesThatMakeNoSense checks that invalid cases are rejected before a policy runs.
func TestCasesThatMakeNoSense(t *testing.T) {
	for text, want := range map[string]string{
		"{}":                            "neither segments nor records",
		"segments: [{}]\nrecords: [{}]": "both segments and records",
		"segments: [{}]\nerror: E_TRAP\nexpect: {}":   "both an error and decisions",
		"records: [{}]\nenvelope: {}":                 "only to test cases with segments",
		"segments: [{where: cloud}]":                  `"cloud" in the where field: use disk, bucket, both or active`,
		"segments: [{with: [lost]}]":                  `"lost" in the test case's with field: use held`,
		"segments: [{age: old}]":                      "write it like 500ms",
		"segments: [{age: 106752d}]":                  "exceeds the longest",
		"segments: [{size: big}]":                     "not a number of bytes",
		"segments: [{}]\nexpect: {expire: 3..1}":      "use a form like 3 or 0..2",
		"now: 01/02/2027":                             "invalid time",
		"now: 1800000000":                             "invalid time",
		"partition: {colour: red}":                    "colour",
		"records: [{value: {a: 01}}]":                 "use quotes",
		"records: [{times: -1}]":                      "times field (a repeat count) must be from 1 to 1048576, not -1",
		"records: [{age: 1d, timestamp: 2027-01-01}]": "either age or timestamp",
		"records:\n\t- {}":                            "line 2 is indented with a tab",
		"```yaml":                                     "Markdown fence",
		"records:\u00a0[{}]":                          "no-break space",
		"segments: [{colour: red}]":                   "colour",
	} {
		if _, err := parseCases([]byte(text), "test"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
	if _, err := ReadCases(t.TempDir(), nil); err == nil || !strings.Contains(err.Error(), "no test cases found") {
		t.Error(err)
	}
}

// TestRecordsOfACase: a record is superseded if a newer one has its key, and only then.
func TestRecordsOfACase(t *testing.T) {
	cases, err := parseCases([]byte("records: [{key: a}, {key: b, tombstone: true}, {key: a, times: 2}, {value: x, headers: {h: 1}}]"), "test")
	if err != nil {
		t.Fatal(err)
	}
	var got []bool
	b := cases[0].batch()
	for _, r := range b.Records {
		got = append(got, r.Superseded)
	}
	if want := []bool{true, false, true, false, false}; len(got) != 5 || got[0] != want[0] || got[1] != want[1] || got[2] != want[2] || got[3] || got[4] {
		t.Errorf("%v, want %v", got, want)
	}
	if b.Records[1].Value != nil || b.Records[0].Value == nil || b.Records[4].Key != nil || string(b.Records[4].Headers[0].Value) != "1" {
		t.Errorf("%+v", b.Records)
	}
}

// TestProjectsThatCannotBeMade checks that Create overwrites nothing and that its errors give a
// remedy.
func TestProjectsThatCannotBeMade(t *testing.T) {
	full := t.TempDir()
	if err := os.WriteFile(filepath.Join(full, "main.go"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range [][3]string{
		{"cobol", filepath.Join(t.TempDir(), "keep"), "use one of go, rust, c, as"},
		{"go", filepath.Join(t.TempDir(), "Keep It"), "not a valid policy name"},
		{"go", full, "choose another directory"},
		{"go", filepath.Join(full, "main.go"), "not a directory"},
	} {
		if _, err := Create(c[0], plugins.Retention, c[1]); err == nil || !strings.Contains(err.Error(), c[2]) {
			t.Errorf("%v: %v", c, err)
		}
	}
	if _, err := Open(full); err == nil || !strings.Contains(err.Error(), "strandline policy new") {
		t.Error(err)
	}
}
