package main

import (
	"os"
	"path/filepath"
	"testing"
)

func TestApplyIsRepeatableAndFindsDrift(t *testing.T) {
	s, dir := newShell(t), t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s.must("topic", "create", "c", "--set", "cleanup.policy=compact")
	s.produceValues("a=1", "b=1", "z=1")
	write("r.yaml", "- drop: lookup(key) == 'gone'\r\n")
	write("t.csv", "k,v\na,gone\nb,gone\n")
	write("p.yaml", `
datasets:
  t: {file: t.csv, column: k, value_column: v}
topics:
  - prefix: ord
    settings: {segment.ms: 3600000}
  - name: c
    rules: r.yaml
    compaction: {module: key-prefix, config: '{ "prefixes": ["z"] }', dataset: t}`)
	apply := "policy apply " + filepath.Join(dir, "p.yaml")
	s.expect(1, apply+" --check", "+ a new version of t", "+ - drop: lookup(key)", "differs from 2 topics")
	s.expect(1, apply+" --yes", "no topic was changed: c: compaction would fail")
	write("t.csv", "k,v\na,gone\nb,here\n")
	s.expect(2, apply, "orders: segment.ms differs", "2 records that the policy drops", "pass --yes")
	s.expect(0, apply+" --yes", "+ t@2", "changed orders changed c")
	write("t.csv", "k,v\nb,here\na,gone\n")
	s.expect(0, apply+" --check", "all topics match")
	s.expect(0, "topic compact c --now")
	s.wantValues("b=1")

	module, err := filepath.Abs("../../testenv/internal/secrets/testdata/policy.wasm")
	if err != nil {
		t.Fatal(err)
	}
	s.expect(0, "policy activate c --yes "+module, "no longer uses key-prefix")
	s.expect(1, apply+" --check", "+ builtin:key-prefix")
	write("p.yaml", "topics: [{name: c, compaction: {module: '"+module+"'}}]")
	s.expect(0, apply+" --yes", "- - drop: lookup(key)", "changed c")
	s.expect(0, apply, "all topics match")
}
