package field

// Decimals and binary UUIDs, whose stored bytes are not what a person writes.

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math/big"
	"strconv"
	"strings"
)

// Limits of a decimal that can be an identifier.
const (
	maxScale        = 1000
	maxDecimalBytes = 512
)

var errDecimal = errors.New("the decimal is malformed or too large")

// IsLogical reports whether the field is a decimal or a binary UUID.
func (v Value) IsLogical() bool {
	return v.isDecimal() || v.n.kind == Bytes && v.n.shape.logical == "uuid" && v.n.shape.size == 16
}

// HasLogical reports whether the decoded value has a logical field at a path.
func (d *Decoder) HasLogical(path Path) (found bool) {
	_ = Value{d, &d.nodes[0]}.Each(path, func(v Value) error { // a field that it cannot reach is not edited either
		found = found || v.IsLogical()
		return nil
	})
	return found
}

func (v Value) isDecimal() bool {
	return v.n.kind != Null && (v.n.traits&decimal != 0 || v.n.shape != nil && v.n.shape.isDecimal())
}

func (s *shape) isDecimal() bool {
	return s.kind != String && (s.logical == "decimal" || s.logical == "big-decimal" || s.logical == variableDecimal)
}

// AppendUUID appends the usual text of 16 bytes.
func AppendUUID(dst, id []byte) []byte {
	return fmt.Appendf(dst, "%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
}

// Text returns a logical field as a person would write it, a decimal without trailing zeros.
func (v Value) Text() ([]byte, error) {
	_, short, err := v.written()
	return short, err
}

// written returns the text of a logical field: with all the digits of its scale, and without trailing zeros.
func (v Value) written() (full, short []byte, _ error) {
	if !v.isDecimal() {
		full = AppendUUID(nil, v.Bytes())
		return full, full, nil
	}
	unscaled, scale := v.decimalParts()
	if unscaled == nil || scale < -maxScale || scale > maxScale {
		return nil, nil, errDecimal
	}
	power := new(big.Int).Exp(big.NewInt(10), big.NewInt(max(scale, -scale)), nil)
	if scale <= 0 {
		full = unscaled.Mul(unscaled, power).Append(nil, 10)
		return full, full, nil
	}
	full = []byte(new(big.Rat).SetFrac(unscaled, power).FloatString(int(scale)))
	return full, bytes.TrimSuffix(bytes.TrimRight(full, "0"), []byte(".")), nil
}

// decimalParts returns a nil number for a malformed decimal.
func (v Value) decimalParts() (unscaled *big.Int, scale int64) {
	switch v.Kind() {
	case Number:
		return parseDecimal(string(v.d.src[v.n.start:v.n.end]))
	case String:
		if content, err := base64.StdEncoding.AppendDecode(nil, v.Bytes()); err == nil {
			return twosComplement(content), int64(v.n.bits)
		}
	case Bytes:
		if v.n.shape.logical == "big-decimal" {
			return splitBigDecimal(v.Bytes())
		}
		return twosComplement(v.Bytes()), v.n.shape.scale
	case Object:
		digits, hasDigits := v.Member("value")
		places, hasPlaces := v.Member("scale")
		if !hasDigits || !hasPlaces || places.Kind() != Number || !digits.isDecimal() {
			break
		}
		if scale, ok := places.Number().(int64); ok {
			unscaled, _ = digits.decimalParts()
			return unscaled, scale
		}
	default:
	}
	return nil, 0
}

// parseDecimal reads a valid JSON number.
func parseDecimal(text string) (unscaled *big.Int, scale int64) {
	digits, power, hasPower := strings.Cut(strings.ToLower(text), "e")
	exponent, err := strconv.ParseInt(power, 10, 32)
	if hasPower && err != nil || len(digits) > longestNumber {
		return nil, 0
	}
	whole, fraction, _ := strings.Cut(digits, ".")
	unscaled, _ = new(big.Int).SetString(whole+fraction, 10)
	return unscaled, int64(len(fraction)) - exponent
}

// splitBigDecimal reads Avro bytes that are followed by the scale.
func splitBigDecimal(content []byte) (unscaled *big.Int, scale int64) {
	size, at := binary.Varint(content)
	if at <= 0 || size < 0 || size >= int64(len(content)-at) {
		return nil, 0
	}
	end := at + int(size)
	scale, rest := binary.Varint(content[end:])
	if end+rest != len(content) {
		return nil, 0
	}
	return twosComplement(content[at:end]), scale
}

func twosComplement(content []byte) *big.Int {
	if len(content) == 0 || len(content) > maxDecimalBytes {
		return nil
	}
	n := new(big.Int).SetBytes(content)
	if content[0] >= 0x80 {
		n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(content))))
	}
	return n
}
