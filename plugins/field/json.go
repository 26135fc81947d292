package field

// The standard library's JSON decoder does not report where values start and end, and is several
// times too slow for a pass over a whole topic. The fuzz test compares this scanner with it.

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/bits"
	"strconv"
	"strings"
	"unicode/utf8"
)

func (d *Decoder) decodeJSON(start int) error {
	end, err := d.jsonValue(noParent, nil, skipSpace(d.src, start), 0)
	if err != nil {
		return err
	}
	if end = skipSpace(d.src, end); end < len(d.src) {
		return errJSON(end)
	}
	if !utf8.Valid(d.src[start:]) {
		return errUTF8
	}
	return nil
}

func errJSON(at int) error { return fmt.Errorf("the value is not valid JSON at byte %d", at) }

// byteAt returns 0, which is valid nowhere in JSON, at the end of the input.
func byteAt(src []byte, at int) byte {
	if at < len(src) {
		return src[at]
	}
	return 0
}

func skipSpace(src []byte, at int) int {
	for at < len(src) && src[at] <= ' ' && (src[at] == ' ' || src[at] == '\n' || src[at] == '\t' || src[at] == '\r') {
		at++
	}
	return at
}

// jsonValue indexes the value that starts at a position, and returns its end.
func (d *Decoder) jsonValue(parent int32, name []byte, at, depth int) (end int, _ error) {
	i, n, err := d.add(parent, name, nil, at)
	if err != nil {
		return 0, err
	}
	switch byteAt(d.src, at) {
	case '"':
		n.kind = String
		end, n.escaped = scanString(d.src, at)
	case '{':
		n.kind = Object
		end, err = d.jsonChildren(i, at, '}', depth)
	case '[':
		n.kind = List
		end, err = d.jsonChildren(i, at, ']', depth)
	case 't':
		n.kind, n.bits, end = Bool, 1, scanWord(d.src, at, "true")
	case 'f':
		n.kind, end = Bool, scanWord(d.src, at, "false")
	case 'n':
		n.kind, end = Null, scanWord(d.src, at, "null")
	default:
		n.kind, end = Number, scanNumber(d.src, at)
	}
	if err == nil && end == invalid {
		err = errJSON(at)
	}
	d.nodes[i].end = int32(end)
	return end, err
}

func (d *Decoder) jsonChildren(parent int32, at int, closer byte, depth int) (end int, err error) {
	if depth == MaxDepth {
		return 0, errDepth
	}
	src := d.src
	if at = skipSpace(src, at+1); byteAt(src, at) == closer {
		return at + 1, nil
	}
	for {
		var name []byte
		if closer == '}' {
			if name, at, err = scanName(src, at); err != nil {
				return 0, err
			}
		}
		if at, err = d.jsonValue(parent, name, at, depth+1); err != nil {
			return 0, err
		}
		switch at = skipSpace(src, at); byteAt(src, at) {
		case closer:
			return at + 1, nil
		case ',':
			at = skipSpace(src, at+1)
		default:
			return 0, errJSON(at)
		}
	}
}

// scanName returns the name of a member and the start of its value.
func scanName(src []byte, at int) (name []byte, next int, _ error) {
	if byteAt(src, at) != '"' {
		return nil, 0, errJSON(at)
	}
	end, escaped := scanString(src, at)
	if end == invalid {
		return nil, 0, errJSON(at)
	}
	name = src[at+1 : end-1]
	if escaped {
		name = unescape(src[at:end])
	}
	if end = skipSpace(src, end); byteAt(src, end) != ':' {
		return nil, 0, errJSON(end)
	}
	return name, skipSpace(src, end+1), nil
}

// invalid is the end that the scan functions return for a malformed token.
const invalid = -1

func scanWord(src []byte, at int, word string) (end int) {
	if end = at + len(word); end > len(src) || string(src[at:end]) != word {
		return invalid
	}
	return end
}

func scanString(src []byte, at int) (end int, escaped bool) {
	for at++; ; {
		switch at = skipPlainText(src, at); byteAt(src, at) {
		case '"':
			return at + 1, escaped
		case '\\':
			if at, escaped = scanEscape(src, at), true; at == invalid {
				return invalid, false
			}
		default:
			return invalid, false
		}
	}
}

// skipPlainText returns the position of the next quote, backslash or control character. It tests eight
// bytes at once: a subtraction sets the high bit of the first byte that is below the subtrahend.
func skipPlainText(src []byte, at int) int {
	const ones, highs = 0x0101010101010101, 0x8080808080808080
	for ; at+8 <= len(src); at += 8 {
		w := binary.LittleEndian.Uint64(src[at:])
		special := ((w - ones*' ') | ((w ^ ones*'"') - ones) | ((w ^ ones*'\\') - ones)) &^ w & highs
		if special != 0 {
			return at + bits.TrailingZeros64(special)/8
		}
	}
	for at < len(src) && src[at] >= ' ' && src[at] != '"' && src[at] != '\\' {
		at++
	}
	return at
}

func scanEscape(src []byte, at int) (end int) {
	switch byteAt(src, at+1) {
	case '"', '\\', '/', 'b', 'f', 'n', 'r', 't':
		return at + 2
	case 'u':
		for end = at + 2; end < at+6; end++ {
			if strings.IndexByte("0123456789abcdefABCDEF", byteAt(src, end)) < 0 {
				return invalid
			}
		}
		return end
	}
	return invalid
}

func scanNumber(src []byte, at int) (end int) {
	if byteAt(src, at) == '-' {
		at++
	}
	if end = scanDigits(src, at); end == invalid || src[at] == '0' && end > at+1 {
		return invalid
	}
	if byteAt(src, end) == '.' {
		end = scanDigits(src, end+1)
	}
	if end == invalid || byteAt(src, end) != 'e' && byteAt(src, end) != 'E' {
		return end
	}
	if sign := byteAt(src, end+1); sign == '+' || sign == '-' {
		end++
	}
	return scanDigits(src, end+1)
}

func scanDigits(src []byte, at int) (end int) {
	for end = at; end < len(src) && src[end]-'0' <= 9; {
		end++
	}
	if end == at {
		return invalid
	}
	return end
}

// longestNumber is more digits than a float64 can use.
const longestNumber = 400

// jsonNumber implements Value.Number for JSON.
func jsonNumber(text []byte) any {
	if len(text) > longestNumber {
		return nil
	}
	if bytes.ContainsAny(text, ".eE") {
		if f, err := strconv.ParseFloat(string(text), 64); err == nil {
			return f
		}
	} else if n, err := strconv.ParseInt(string(text), 10, 64); err == nil {
		return n
	} else if n, err := strconv.ParseUint(string(text), 10, 64); err == nil {
		return n
	}
	return nil
}
