package author

import (
	"bytes"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/plugins"
)

// Difference returns a pair of labeled lines for the values and for the headers of two records, if
// they differ. The lines are safe to print.
func Difference(a, b plugins.Record, labelA, labelB string) string {
	var out strings.Builder
	width := max(len(labelA), len(labelB)) + len(":")
	pair := func(part string, x, y []byte) {
		if !bytes.Equal(x, y) {
			same := 0
			for same < min(len(x), len(y)) && x[same] == y[same] {
				same++
			}
			fmt.Fprintf(&out, "%s %-*s %s\n", part, width, labelA+":", excerpt(x, same))
			fmt.Fprintf(&out, "%s %-*s %s\n", part, width, labelB+":", excerpt(y, same))
		}
	}
	pair("value", a.Value, b.Value)
	pair("headers", headersText(a.Headers), headersText(b.Headers))
	return out.String()
}

// excerpt abridges a long text to the part around the byte at index at.
func excerpt(text []byte, at int) string {
	const shown, lead = 240, 60
	if len(text) <= shown {
		return human.Escape(string(text))
	}
	from := max(0, at-lead)
	for from > max(0, at-lead-utf8.UTFMax) && !utf8.RuneStart(text[from]) {
		from--
	}
	end := min(len(text), from+shown)
	return fmt.Sprintf("%s (bytes %d to %d of %d)", human.Escape(string(text[from:end])), from, end-1, len(text))
}

func headersText(headers []plugins.Header) []byte {
	if len(headers) == 0 {
		return []byte("none")
	}
	var out []byte
	for _, h := range headers {
		out = fmt.Appendf(out, " %q=%q", h.Key, h.Value)
	}
	return out[1:]
}
