package wasm

// This file turns a failed call into an error that its author can act on: the policy's whole message,
// the source line if the module reports one, and the offset of the record that causes it.

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"unicode"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/abi"
)

// maxMessage limits the bytes of a policy's own message in an error.
const maxMessage = 4096

// classifyAbort classifies an aborted call. Host errors pass through; anything else becomes a trap with a
// stack trace.
func classifyAbort(err error) error {
	if f, ok := errors.AsType[*plugins.Failure](err); ok {
		return f
	}
	text, _, _ := strings.Cut(err.Error(), "\n\nGo runtime stack trace")
	what, trace, _ := strings.Cut(text, "\nwasm stack trace:\n")
	var in []string
	for line := range strings.Lines(trace) {
		if name, _, ok := strings.Cut(strings.TrimSpace(line), "("); ok && len(in) < 5 {
			in = append(in, strings.TrimPrefix(name, "."))
		}
	}
	if len(in) > 0 {
		what += " in " + strings.Join(in, ", called by ")
	}
	return plugins.Fail(plugins.Trap, "%s", plain([]byte(what), 512))
}

// aborted is classifyAbort with the policy's own report. A panic message replaces the engine's
// text, which would name only the functions that handle the panic.
func (s *session) aborted(err error) error {
	err = classifyAbort(err)
	s.lines.flush()
	switch class, report := plugins.ClassOf(err), s.lines.report.text; {
	case report == "" || class != plugins.Trap && class != plugins.Exit:
		return err
	case strings.HasPrefix(report, "panic"):
		return plugins.Fail(class, "%s", report)
	default:
		return fmt.Errorf("%w; the policy's last error was: %s", err, report)
	}
}

// failed returns the error for a negative status. The output buffer can be too small for the
// message, so the SDKs also log it.
func (s *session) failed(status abi.Status, output []byte) error {
	var text []byte
	if len(output) >= 2 {
		if n := int(binary.LittleEndian.Uint16(output)); n <= len(output)-2 {
			text = output[2 : 2+n]
		}
	}
	// The end of a truncated message can be part of a character.
	message := plain([]byte(strings.ToValidUTF8(string(text), "")), maxMessage)
	if report := s.lines.report.text; strings.HasPrefix(report, message) {
		message = report
	}
	if message == "" {
		return plugins.Fail(plugins.Status, "%w", status)
	}
	return plugins.Fail(plugins.Status, "%w: %s", status, message)
}

// report is the last error that a policy has reported in a call, whether or not the log had room.
type report struct {
	text  string
	trace traceState
}

// traceState is the position in the output of a crashing Go runtime. The SDK cannot recover from a
// fatal error, or from a panic in an initializer or in another goroutine.
type traceState uint8

const (
	noTrace     traceState = iota
	beforeFrame            // the message was read, and no frame of package main
	inFrame                // the next line has the frame's file and line
)

// printed reads a line of standard output or standard error.
func (r *report) printed(line []byte) {
	switch text := string(line); {
	case r.trace == inFrame:
		place, _, _ := strings.Cut(text[strings.LastIndexByte(text, '/')+1:], " ")
		kind, message, _ := strings.Cut(r.text, ": ")
		*r = report{text: kind + " at " + plain([]byte(place), maxLine) + ": " + message}
	case r.trace == beforeFrame:
		if strings.HasPrefix(text, "main.") {
			r.trace = inFrame
		}
	case strings.HasPrefix(text, "panic: "), strings.HasPrefix(text, "fatal error: "):
		*r = report{text: plain(line, maxLine), trace: beforeFrame}
	}
}

// locate adds the offsets of a failed call to its error. If the policy crashed or returned an error,
// it repeats the call with half of the records until one remains that fails in the same way.
func (r *Run) locate(b plugins.Batch, show abi.Show, err error) error {
	reproduces := func(records []plugins.Record) bool {
		part := b
		part.Records = records
		_, payload := parts{}.next(records, show)
		_, again := r.compactPart(&part, show, payload, true)
		return sameFailure(err, again)
	}
	class := plugins.ClassOf(err)
	narrow := class == plugins.Trap || class == plugins.Exit || class == plugins.Status
	if narrow && reproduces(nil) { // no record causes it, as when the module cannot start
		return err
	}
	for narrow && len(b.Records) > 1 {
		switch middle := len(b.Records) / 2; {
		case reproduces(b.Records[:middle]):
			b.Records = b.Records[:middle]
		case reproduces(b.Records[middle:]):
			b.Records = b.Records[middle:]
		default:
			narrow = false
		}
	}
	first, last := b.Records[0].Offset, b.Records[len(b.Records)-1].Offset
	if first == last {
		return fmt.Errorf("%w (at offset %d)", err, first)
	}
	return fmt.Errorf("%w (in the call for offsets [%d,%d))", err, first, last+1)
}

// sameFailure ignores numbers, because a message can include the record's index in its batch.
func sameFailure(a, b error) bool {
	words := func(err error) string { return strings.Join(strings.FieldsFunc(err.Error(), unicode.IsDigit), "") }
	return b != nil && words(a) == words(b)
}
