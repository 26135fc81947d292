package main

import (
	"regexp"
	"testing"
)

func TestDescribeShowsDiskOnlyBytesAndAge(t *testing.T) {
	out := newShell(t).must("topic", "describe", "orders")
	if !regexp.MustCompile(`DISK ONLY\n0 .*B for \w+s\n`).MatchString(out) {
		t.Error(out)
	}
}
