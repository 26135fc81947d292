package main

import (
	"os"
	"regexp"
	"runtime/debug"
	"testing"
)

func TestReleaseMatchesTheChangelog(t *testing.T) {
	log, err := os.ReadFile("../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	headings := regexp.MustCompile(`(?m)^## (.+)$`).FindAllStringSubmatch(string(log), 2)
	want := headings[0][1]
	if want == "Unreleased" {
		want = headings[1][1] + unreleased
	}
	if release != want {
		t.Errorf("the program reports release %s, but the changelog describes %s", release, want)
	}
}

func TestVersionNamesTheReleaseHoweverItIsBuilt(t *testing.T) {
	const pseudo = "v0.0.0-20261226191656-0123456789ab"
	for _, c := range []struct{ release, module, want string }{
		{"0.4.0", "v0.4.0", "0.4.0"},
		{"0.4.0", "(devel)", "0.4.0"},
		{"0.4.0", pseudo, "0.4.0"},
		{"0.3.0+dev", "(devel)", "0.3.0+dev"},
		{"0.3.0+dev", pseudo, "0.3.0+dev.0123456789ab"},
		{"0.3.0+dev", "v0.3.1-0.20261226191656-0123456789ab+dirty", "0.3.0+dev.0123456789ab.dirty"},
	} {
		if got := versionOf(c.release, &debug.BuildInfo{Main: debug.Module{Version: c.module}}); got != c.want {
			t.Errorf("release %s in module version %s: got %s, want %s", c.release, c.module, got, c.want)
		}
	}
}
