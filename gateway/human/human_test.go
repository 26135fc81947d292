package human

import (
	"errors"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"
)

func check[T comparable](t *testing.T, parse func(string) (T, error), valid map[string]T, invalid ...string) {
	t.Helper()
	for s, want := range valid {
		for _, s := range []string{s, "\ufeff " + s + "\u00a0\r"} {
			if got, err := parse(s); got != want || err != nil {
				t.Errorf("%q: got %v, %v; want %v", s, got, err, want)
			}
		}
	}
	for _, s := range append(invalid, "", "-", "x") {
		if got, err := parse(s); err == nil || !strings.Contains(err.Error(), strconv.Quote(s)) {
			t.Errorf("%q: got %v, %v; want an error that quotes the value", s, got, err)
		}
	}
}

func TestParse(t *testing.T) {
	check(t, Bool, map[string]bool{"TRUE": true, "False": false, "on": true, "No": false, "1": true}, "2")
	check(t, Int, map[string]int64{"-1": -1, "010": 10, "1_000": 1000, "1.048576e+06": 1 << 20, "9223372036854775807": math.MaxInt64},
		"1.000", "1,000", "1.55e1", "0x10", "9223372036854775808")
	check(t, Bytes, map[string]int64{"0": 0, "7 B": 7, "16MiB": 16 << 20, "1GB": 1e9, "1mb": 1e6, "512Mi": 512 << 20, "1.5 GiB": 3 << 29, "0.1KiB": 102},
		"-1", "1G", "512m", "1,5GiB", "1.000B", "8192PiB", "1iB")
	check(t, Duration, map[string]time.Duration{"0": 0, "7d": 168 * time.Hour, "1d12h": 36 * time.Hour, "-1.5D": -36 * time.Hour, "1 week 1 min": 168*time.Hour + time.Minute, "1us": 1000},
		"60", "1d12", "6M", "1y", "1d-1h", "106752d")
	const ten = 1797760800
	check(t, func(s string) (int64, error) { at, err := Time(s); return at.Unix(), err },
		map[string]int64{"2026-12-20": ten - 36000, "2026-12-20 10:00:00Z": ten, "2026-12-20T10:00:00+0000": ten, "2026-12-20 11:00:00.5 +01": ten, "2026-12-20t10:00 utc": ten},
		"2026-12-20 10:00:00", "2026-12-20 10:00 CST", "01/02/2026", "2026-02-30", "2026-12-20-10:00")
}

func TestFprintf(t *testing.T) {
	var b strings.Builder
	Fprintf(&b, "%s\t%v %q %03d %s\n", "g\x1b[31m\na\tb", errors.New("\u202e\u009b\xff"), "\n", 7, `Grüße "世界"`)
	if want := `g\x1b[31m\na\tb` + "\t" + `\u202e\u009b\xff "\n" 007 Grüße "世界"` + "\n"; b.String() != want {
		t.Errorf("got %q, want %q", &b, want)
	}
}

func FuzzValues(f *testing.F) {
	for _, seed := range []string{"1.5GiB", "1d12h", "1e+06", "09", "2026-12-20T10:00:00Z", "\x1b\xff"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, s string) {
		n, err := Int(s)
		if want, invalid := strconv.ParseInt(s, 10, 64); invalid == nil && len(s) <= maxValue && (err != nil || n != want) {
			t.Errorf("Int: %d, %v", n, err)
		}
		at, err := Time(s)
		if want, invalid := time.Parse(time.RFC3339, s); invalid == nil && (err != nil || !at.Equal(want)) {
			t.Errorf("Time: %v, %v", at, err)
		}
		if n, _ := Bytes(s); n < 0 {
			t.Errorf("Bytes: %d", n)
		}
		if d, _ := Duration(s); d < 0 && !strings.Contains(s, "-") {
			t.Errorf("Duration: %v", d)
		}
		if e := Escape(s); !utf8.ValidString(e) || strings.ContainsFunc(e, unicode.IsControl) || Escape(e) != e {
			t.Errorf("Escape: %q", e)
		}
	})
}

func TestPlural(t *testing.T) {
	for n, want := range []string{"are", "is", "are"} {
		if got := Plural(n, "is", "are"); got != want {
			t.Errorf("Plural(%d) = %q, want %q", n, got, want)
		}
	}
}
