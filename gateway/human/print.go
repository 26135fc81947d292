package human

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Escape replaces control characters, invisible formatting and invalid UTF-8 with Go escapes, so
// that s cannot control a terminal or add a row or column to a table. It is idempotent.
func Escape(s string) string {
	var b strings.Builder
	for s != "" {
		r, size := utf8.DecodeRuneInString(s)
		// Emoji and several scripts need the joiners.
		if (r != utf8.RuneError || size > 1) && (unicode.IsGraphic(r) || unicode.Is(unicode.Join_Control, r)) {
			b.WriteString(s[:size])
		} else {
			b.WriteString(strings.Trim(strconv.Quote(s[:size]), `"`))
		}
		s = s[size:]
	}
	return b.String()
}

// Fprintf is [fmt.Fprintf] with [Escape] applied to each formatted argument. Only the format can
// therefore supply tabs and line breaks. It does not support %T, %p or * widths.
func Fprintf(w io.Writer, format string, args ...any) (int, error) {
	if false {
		_ = fmt.Sprintf(format, args...) // makes go vet check the callers' formats
	}
	wrapped := make([]any, len(args))
	for i, arg := range args {
		wrapped[i] = escaped{arg}
	}
	return fmt.Fprintf(w, format, wrapped...)
}

type escaped struct{ value any }

func (e escaped) Format(f fmt.State, verb rune) {
	fmt.Fprint(f, Escape(fmt.Sprintf(fmt.FormatString(f, verb), e.value)))
}

// Count formats n with a noun that has a regular plural, as in "1 segment" and "2 segments".
func Count[N ~int | ~int32 | ~int64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Plural returns one if n is 1 and many otherwise. It is for verbs and irregular nouns.
func Plural[N ~int | ~int32 | ~int64 | ~uint64](n N, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}

// FormatSize rounds a number of bytes for display, as in "1.5 GiB".
func FormatSize(n int64) string {
	const units = "KMGTPE"
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	v, i := float64(n)/1024, 0
	for v >= 1023.95 && i < len(units)-1 { // larger values round to 1024.0
		v, i = v/1024, i+1
	}
	return fmt.Sprintf("%.1f %ciB", v, units[i])
}
