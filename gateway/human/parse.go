// Package human parses values as people type them, and prints untrusted text safely.
//
// Flags, environment variables, YAML files and the CLI share these parsers. They ignore
// surrounding white space and letter case, and reject ambiguous input instead of guessing.
package human

import (
	"fmt"
	"math/big"
	"regexp"
	"strings"
	"time"
	"unicode"
)

const (
	digits  = `\d+(?:_\d+)*`
	decimal = `(` + digits + `(?:\.\d+)?|\.\d+)`
	// maxValue limits the input of arbitrary-precision arithmetic.
	maxValue = 100
)

var (
	integerPattern = regexp.MustCompile(`^[+-]?(?:` + digits + `|\d(?:\.\d+)?[eE]\+?\d\d?)$`)
	sizePattern    = regexp.MustCompile(`^\+?` + decimal + `[\s\pZ]*(?:([kmgtp])(i?)(b?)|b|bytes?)$`)
	termPattern    = regexp.MustCompile(`^` + decimal + `[\s\pZ]*(\pL+)[\s\pZ]*`)
)

// Trim removes surrounding white space, byte order marks and zero-width spaces.
func Trim(s string) string {
	return strings.TrimFunc(s, func(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' })
}

// Bool parses true, yes, on or 1, and false, no, off or 0.
func Bool(s string) (bool, error) {
	switch strings.ToLower(Trim(s)) {
	case "true", "yes", "on", "1":
		return true, nil
	case "false", "no", "off", "0":
		return false, nil
	}
	return false, fmt.Errorf("%q is neither true nor false", s)
}

// Int parses a decimal integer such as 1000000, 1_000_000 or 1e+06.
func Int(s string) (int64, error) {
	if text := Trim(s); len(text) <= maxValue && integerPattern.MatchString(text) {
		if n := scaled(text, 1); n.IsInt() && n.Num().IsInt64() {
			return n.Num().Int64(), nil
		}
	}
	return 0, fmt.Errorf("%q is not a whole number", s)
}

// scaled returns number times unit, exactly. The number must have matched one of the patterns.
func scaled(number string, unit int64) *big.Rat {
	n, _ := new(big.Rat).SetString(strings.ReplaceAll(number, "_", ""))
	return n.Mul(n, big.NewRat(unit, 1))
}

func truncate(r *big.Rat) (n int64, fits bool) {
	whole := new(big.Int).Quo(r.Num(), r.Denom())
	return whole.Int64(), whole.IsInt64()
}

// Bytes parses a size such as 4096, 1.5GiB, 512Mi or 1GB, rounded down to whole bytes. Units with
// an i are powers of 1024, and the others are powers of 1000.
func Bytes(s string) (int64, error) {
	if n, err := Int(s); err == nil && n >= 0 {
		return n, nil
	}
	m := sizePattern.FindStringSubmatch(strings.ToLower(Trim(s)))
	if m == nil || len(m[0]) > maxValue || m[2] == "" && strings.Contains(m[1], ".") {
		return 0, fmt.Errorf("%q is not a number of bytes: write it like 1048576, 64MiB, 1.5GiB or 1GB", s)
	}
	number, prefix, base, unit := m[1], strings.ToUpper(m[2]), int64(1000), int64(1)
	if m[3] != "" {
		base = 1024
	} else if prefix != "" && m[4] == "" { // decimal in Kubernetes, but binary in Docker and the JVM
		return 0, fmt.Errorf("%q is ambiguous: write %siB for powers of 1024 or %[2]sB for powers of 1000", s, number+prefix)
	}
	for range strings.Index(" KMGTP", prefix) {
		unit *= base
	}
	n, fits := truncate(scaled(number, unit))
	if !fits {
		return 0, fmt.Errorf("%q is too large", s)
	}
	return n, nil
}

// Duration parses what [time.ParseDuration] does, and also 7d, 1d12h, 2w or "90 minutes". A day
// is 24 hours.
func Duration(s string) (time.Duration, error) {
	if d, err := time.ParseDuration(Trim(s)); err == nil {
		return d, nil
	}
	rest, negative := strings.CutPrefix(Trim(s), "-")
	if !negative {
		rest = strings.TrimPrefix(rest, "+")
	}
	sum := new(big.Rat)
	for more := true; more; more = rest != "" {
		m := termPattern.FindStringSubmatch(rest)
		if m == nil || len(rest) > maxValue || timeUnit(m[2]) == 0 {
			return 0, fmt.Errorf("%q is not a duration: write it like 500ms, 90s, 5m or 1d12h", s)
		}
		if m[2] == "M" {
			return 0, fmt.Errorf("%q is ambiguous: write minutes as m, and months in days", s)
		}
		sum.Add(sum, scaled(m[1], int64(timeUnit(m[2]))))
		rest = rest[len(m[0]):]
	}
	if negative {
		sum.Neg(sum)
	}
	n, fits := truncate(sum)
	if !fits {
		return 0, fmt.Errorf("%q exceeds the longest duration, 292 years", s)
	}
	return time.Duration(n), nil
}

func timeUnit(name string) time.Duration {
	switch strings.ToLower(name) {
	case "ms", "millisecond", "milliseconds":
		return time.Millisecond
	case "s", "sec", "secs", "second", "seconds":
		return time.Second
	case "m", "min", "mins", "minute", "minutes":
		return time.Minute
	case "h", "hr", "hrs", "hour", "hours":
		return time.Hour
	case "d", "day", "days":
		return 24 * time.Hour
	case "w", "week", "weeks":
		return 7 * 24 * time.Hour
	}
	return 0
}

// Time parses a date, which means midnight UTC, or a date and time with a zone, such as
// "2026-12-20T10:00:00Z", "2026-12-20 10:00 UTC" or "2026-12-20 10:00:00 +0000".
func Time(s string) (time.Time, error) {
	text := strings.Join(strings.Fields(strings.ToUpper(Trim(s))), " ")
	if t, err := time.Parse(time.DateOnly, text); err == nil {
		return t, nil
	}
	for _, clock := range []string{"T15:04:05", " 15:04:05", "T15:04", " 15:04", ""} {
		for _, zone := range []string{"Z07:00", "Z0700", "Z07", "UTC"} {
			for _, space := range []string{"", " "} {
				if t, err := time.Parse(time.DateOnly+clock+space+zone, text); err == nil && (clock != "" || t.Location() == time.UTC) {
					return t, nil
				}
			}
		}
		if _, err := time.Parse(time.DateOnly+clock, text); err == nil {
			return time.Time{}, fmt.Errorf("%q has no time zone: add Z for UTC, or an offset such as +01:00", s)
		}
	}
	return time.Time{}, fmt.Errorf("%q is not a time: write it like 2026-05-04T03:02:01Z or 2026-05-04", s)
}
