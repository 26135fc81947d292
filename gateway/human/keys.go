package human

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"iter"
	"unicode"
	"unicode/utf8"

	textunicode "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// MaxKeys is the maximum number of keys in a list.
const MaxKeys = 10_000_000

const (
	maxLine       = 1 << 20 // in bytes, including the line ending
	maxKeyPrefix  = 64 << 10
	byteOrderMark = "\ufeff"
	binaryRemedy  = "encode the keys as hex or base64"
)

// Lines iterates over the lines of a file, including blank ones. It accepts UTF-8, UTF-16 with a byte
// order mark, and any line ending. A line is valid until the next step. An error ends the iteration,
// and no part of the line that it interrupted is returned.
func Lines(r io.Reader) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		lines := bufio.NewScanner(transform.NewReader(r, textunicode.BOMOverride(transform.Nop)))
		lines.Buffer(make([]byte, 64<<10), maxLine)
		lines.Split(splitLines)
		number := 1
		for ; lines.Scan() && lines.Err() == nil; number++ {
			if !yield(bytes.TrimPrefix(lines.Bytes(), []byte(byteOrderMark)), nil) { // as in concatenated files
				return
			}
		}
		if err := lines.Err(); errors.Is(err, bufio.ErrTooLong) {
			yield(nil, fmt.Errorf("line %d is longer than 1 MiB; put one key on each line", number))
		} else if err != nil {
			yield(nil, err)
		}
	}
}

// splitLines is a bufio.SplitFunc for lines that end in LF, CRLF or CR.
func splitLines(input []byte, atEOF bool) (advance int, line []byte, _ error) {
	end := bytes.IndexAny(input, "\r\n")
	switch {
	case end < 0 && atEOF && len(input) > 0:
		return len(input), input, nil
	case end < 0, end == len(input)-1 && input[end] == '\r' && !atEOF:
		return 0, nil, nil
	case bytes.HasPrefix(input[end:], []byte("\r\n")):
		return end + 2, input[:end], nil
	}
	return end + 1, input[:end], nil
}

// KeyDecoder returns a function that converts a line to a key, which is valid until the next call. The
// encoding is text (the default), hex or base64. A text line is a key exactly as written. One that would
// probably match no record, such as one with a trailing space, is rejected rather than guessed at. The
// function's errors continue the sentence "line N", and never quote the line.
func KeyDecoder(encoding string) (func(line []byte) ([]byte, error), error) {
	var appendKey func(dst, src []byte) ([]byte, error)
	switch encoding {
	case "", "text":
		return textKey, nil
	case "hex":
		appendKey = hex.AppendDecode
	case "base64":
		appendKey = base64.StdEncoding.AppendDecode
	default:
		return nil, fmt.Errorf("unknown key encoding %.20q; use text, hex or base64", encoding)
	}
	var key []byte
	return func(line []byte) (_ []byte, err error) {
		if key, err = appendKey(key[:0], bytes.TrimSpace(line)); err != nil {
			return nil, fmt.Errorf("is not valid %s", encoding) // err would quote the line
		}
		return key, nil
	}, nil
}

func textKey(line []byte) ([]byte, error) {
	switch {
	case bytes.IndexByte(line, 0) >= 0, bytes.ContainsRune(line, utf8.RuneError):
		return nil, errors.New("is not UTF-8 text; save the file as UTF-8, or " + binaryRemedy)
	case len(bytes.TrimFunc(line, invisible)) < len(line):
		return nil, errors.New("begins or ends with a space or an invisible character; remove it, or " + binaryRemedy)
	case bytes.ContainsFunc(line, unicode.IsControl):
		return nil, errors.New("contains a tab or a control character; put one key on each line, or " + binaryRemedy)
	}
	return line, nil
}

func invisible(r rune) bool { return unicode.IsSpace(r) || r == '\u200b' || r == '\ufeff' }

// KeyPrefix decodes a key prefix, in an encoding of KeyDecoder. Unlike a key, it may be any text.
func KeyPrefix(text []byte, encoding string) ([]byte, error) {
	decode, err := KeyDecoder(encoding)
	if err != nil {
		return nil, err
	}
	prefix := text
	if encoding != "" && encoding != "text" {
		if prefix, err = decode(text); err != nil && len(text) <= maxKeyPrefix {
			return nil, fmt.Errorf("the key prefix %w", err)
		}
	}
	if len(prefix) == 0 || len(text) > maxKeyPrefix {
		return nil, fmt.Errorf("the key prefix must have 1 to %d bytes; `strandline topic trim` deletes all records",
			maxKeyPrefix)
	}
	return prefix, nil
}
