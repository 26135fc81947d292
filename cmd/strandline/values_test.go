package main

import (
	"bufio"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/twmb/franz-go/pkg/kgo"
)

func wantMatches(t *testing.T, text string, patterns ...string) {
	t.Helper()
	for _, p := range patterns {
		if !regexp.MustCompile(p).MatchString(text) {
			t.Errorf("no match for %s in\n%s", p, text)
		}
	}
}

func TestTypedValues(t *testing.T) {
	s := newShell(t)
	s.must("topic", "create", "t", "-p", " 2", "--check-only=No", "-s", "retention.ms=1d12h", "-s", "segment.bytes = 16MiB", "-s", "compression.type=ZSTD\r")
	wantMatches(t, s.must("topic", "describe", "t"), "compression.type=zstd .*retention.ms=129600000 segment.bytes=16777216", `object keys: [0-9a-f]{32}`)
	for value, want := range map[string]string{"6M": "ambiguous", "0.5ms": "whole number", "-1ms": "negative", "1GB": "not a duration"} {
		s.rejected(2, want, "topic", "config", "t", "-s", "retention.ms="+value)
	}
	wantMatches(t, s.must("topic", "trim", "orders/0", "--before", "1970-01-01 01:05:00 +0100"), `orders/0 +1 +0 +2 `)
	s.rejected(2, "no time zone", "topic", "trim", "orders/0", "--before", "1970-01-01 01:05:00")
}

func TestListenerFlags(t *testing.T) {
	out, err := run(t, "config", "print", "--data_dir", t.TempDir(), "--kafka-listeners-x-allow-anonymous", "--kafka-listeners-x-listen", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	wantMatches(t, out, `kafka.listeners.x.listen +127.0.0.1:0 +flag`, `x.allow_anonymous +true`)
	if _, err := run(t, "config", "print", "--kafka-listeners-x-lisen=a"); !isUsage(err) || !strings.Contains(err.Error(), `mean "kafka-listeners-x-listen"`) {
		t.Error(err)
	}
}

func TestClientTextIsEscaped(t *testing.T) {
	const name = "g\x1b[31mRED\nfake\tStable"
	s := newShell(t)
	s.must("group", "reset-offsets", name, "--topic", "orders", "--to", "EARLIEST", "--yes")
	for _, args := range [][]string{{"list"}, {"describe", name}, {"delete", name}, {"delete", name, "--yes"}, {"delete", name, "--yes"}} {
		out, errs, _ := s.run(append([]string{"group"}, args...)...)
		if out += errs; strings.Contains(out, "\x1b") || !strings.Contains(out, `g\x1b[31mRED\nfake\tStable`) {
			t.Errorf("%q: %q", args, out)
		}
	}
}

func TestDemoLineEndings(t *testing.T) {
	want := []string{"a\r", "b\r\n", "\n", strings.Repeat("x", maxLine), "y\r"}
	var got []string
	err := lines("input", strings.NewReader(strings.Join(want, "")), func(r *kgo.Record) { got = append(got, string(r.Value)) })
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%.9q, %v", got, err)
	}
}

// Lines add up to the input, however it is divided into reads.
func FuzzSplitLines(f *testing.F) {
	f.Add("abc\r\nd\r\re\nfghijk\r")
	f.Fuzz(func(t *testing.T, text string) {
		split := func(s *bufio.Scanner) (out []string) {
			for s.Split(splitLines(4)); s.Scan(); {
				out = append(out, s.Text())
			}
			return out
		}
		whole, bytewise := split(bufio.NewScanner(strings.NewReader(text))), split(bufio.NewScanner(iotest.OneByteReader(strings.NewReader(text))))
		if strings.Join(whole, "") != text || !slices.Equal(whole, bytewise) {
			t.Errorf("%q and %q", whole, bytewise)
		}
	})
}
