package wasm

import (
	"context"
	"strconv"
	"strings"
	"unicode"

	"github.com/hashicorp/go-hclog"
)

// Limits of a module's log output.
const (
	maxLines = 20   // for each call
	maxLine  = 1024 // bytes
)

type observerKey struct{}

// ObserveLog returns a context whose runs also pass each line that their module logs to observe, whatever
// the level of the host's log is. Runs may call it concurrently.
func ObserveLog(ctx context.Context, observe func(level hclog.Level, text string)) context.Context {
	return context.WithValue(ctx, observerKey{}, observe)
}

// lines forwards a module's output to the log.
type lines struct {
	log     hclog.Logger
	observe func(hclog.Level, string) // may be nil

	count      int    // in this call
	suppressed int    // in all calls
	partial    []byte // an incomplete line of standard output
	last       string // the last line logged in this call
	report     report // in this call
	muted      bool   // the call repeats an earlier one, whose lines were logged
}

func (l *lines) add(level hclog.Level, text []byte) {
	if level == hclog.Error {
		l.report = report{text: plain(text, maxMessage)}
	}
	if l.muted {
		return
	}
	if l.count++; l.count > maxLines {
		l.suppressed++
		return
	}
	l.last = plain(text, maxLine)
	l.log.Log(level, l.last)
	if l.observe != nil {
		l.observe(level, l.last)
	}
}

// lastLine returns a colon and the last logged line, which is how a module explains rejected
// settings.
func (l *lines) lastLine() string {
	l.flush()
	if l.last == "" {
		return ""
	}
	return ": " + l.last
}

// write splits standard output and standard error into lines.
func (l *lines) write(b []byte) {
	for _, c := range b {
		switch {
		case c == '\n':
			l.flush()
		case len(l.partial) < maxLine:
			l.partial = append(l.partial, c)
		}
	}
}

func (l *lines) flush() {
	if len(l.partial) > 0 {
		l.report.printed(l.partial)
		l.add(hclog.Info, l.partial)
		l.partial = l.partial[:0]
	}
}

// end finishes a call and logs the number of suppressed lines.
func (l *lines) end() {
	l.flush()
	if more := l.count - maxLines; more > 0 {
		l.log.Warn("policy log output truncated", "lines", more)
	}
	l.count, l.last, l.report = 0, "", report{}
}

// plain truncates text and neutralizes control characters, including line breaks.
func plain(text []byte, limit int) string {
	cut := len(text) > limit
	var out strings.Builder
	for _, r := range strings.ToValidUTF8(string(text[:min(len(text), limit)]), "\uFFFD") {
		if r == '\t' || unicode.IsPrint(r) {
			out.WriteRune(r)
		} else {
			q := strconv.QuoteRune(r)
			out.WriteString(q[1 : len(q)-1])
		}
	}
	if cut {
		out.WriteString("...")
	}
	return out.String()
}
