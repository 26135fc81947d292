package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestDemo(t *testing.T) {
	file := filepath.Join(t.TempDir(), "input")
	if err := os.WriteFile(file, []byte("a\n"+strings.Repeat("x", 70_000)+"\nb"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		demoOptions
		want []string
	}{
		"generated": {demoOptions{records: 4000}, []string{
			`evicted [1-9]\d* records`,
			`sealed at offset \d+, last classic leader epoch 1, the write-ahead log holds .* \(leader epoch 1\) ` +
				`is in segment topics/`,
			"had not released", "99 records kept, 400 superseded, 1 dropped by the policy", "latest value of 98 keys",
			"1 record of customers by key and 5 records of signups by field customer", "all 4000 records are the same",
		}},
		"three lines": {demoOptions{records: 1, file: file}, []string{"all 3 records are the same"}},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			if err := demo(t.Context(), &out, c.demoOptions); err != nil {
				t.Fatalf("%v\n%s", err, &out)
			}
			for _, want := range c.want {
				if !regexp.MustCompile(want).MatchString(out.String()) {
					t.Errorf("no %q in\n%s", want, &out)
				}
			}
		})
	}
}
