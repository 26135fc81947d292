package dataset

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"unicode"
	"unicode/utf8"

	textunicode "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/strandline-io/strandline/tiers"
)

// Encoding is how a file spells its keys.
type Encoding string

// The encodings. The zero value means Text.
const (
	Text   Encoding = "text"
	Hex    Encoding = "hex"
	Base64 Encoding = "base64"
)

// maxLine limits a line in bytes, including its ending.
const maxLine = 1 << 20

const (
	byteOrderMark = "\ufeff"
	binaryRemedy  = "encode the keys as hex or base64"
)

// Parse reads one key per line. It accepts UTF-8, UTF-16 with a byte order mark, and any line ending,
// and ignores blank lines and duplicates. A text line is a key exactly as written. A line that
// would probably match no record, such as one with a trailing space, is rejected rather than guessed at.
//
// All errors have the kind InvalidRequest, and wrap the error of r if there is one.
func Parse(r io.Reader, encoding Encoding) (*Set, error) {
	b := newBuilder()
	if err := b.read(r, encoding, MaxKeys); err != nil {
		return nil, tiers.E(tiers.InvalidRequest, "read keys", "", "%w", err)
	}
	return b.finish(), nil
}

func (b *builder) read(r io.Reader, encoding Encoding, limit int) error {
	keyOf, err := encoding.decoder()
	if err != nil {
		return err
	}
	lines := bufio.NewScanner(transform.NewReader(r, textunicode.BOMOverride(transform.Nop)))
	lines.Buffer(make([]byte, 64<<10), maxLine)
	lines.Split(splitLines)
	number := 1
	for ; lines.Scan() && lines.Err() == nil; number++ {
		line := bytes.TrimPrefix(lines.Bytes(), []byte(byteOrderMark)) // as in concatenated files
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		key, err := keyOf(line)
		if err != nil {
			return fmt.Errorf("line %d %w", number, err)
		}
		if b.added == limit {
			return fmt.Errorf("the file has more than %d keys, counting duplicates; remove those with sort -u", limit)
		}
		b.add(key)
	}
	switch err := lines.Err(); {
	case errors.Is(err, bufio.ErrTooLong):
		return fmt.Errorf("line %d is longer than 1 MiB; put one key on each line", number)
	case err != nil:
		return err
	case b.added == 0:
		return errors.New("the file has no keys; put one key on each line")
	}
	return nil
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

// decoder returns a function that converts a line to a key, which is valid until the next call. Its
// errors continue the sentence "line N".
func (e Encoding) decoder() (func(line []byte) ([]byte, error), error) {
	var appendKey func(dst, src []byte) ([]byte, error)
	switch e {
	case "", Text:
		return textKey, nil
	case Hex:
		appendKey = hex.AppendDecode
	case Base64:
		appendKey = base64.StdEncoding.AppendDecode
	default:
		return nil, fmt.Errorf("unknown key encoding %.20q; use %s, %s or %s", e, Text, Hex, Base64)
	}
	var key []byte
	return func(line []byte) (_ []byte, err error) {
		if key, err = appendKey(key[:0], bytes.TrimSpace(line)); err != nil {
			return nil, fmt.Errorf("is not valid %s", e) // err would quote the line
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
