package field

// The encodings of the values that Set accepts.

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

var (
	errType  = errors.New("its type cannot hold the new value")
	uuidForm = regexp.MustCompile(`^[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}$`)
)

func appendJSON(dst []byte, value any) ([]byte, error) {
	switch v := value.(type) {
	case nil:
		return append(dst, "null"...), nil
	case bool, int64, uint64:
		return fmt.Append(dst, v), nil
	case float64:
		if !math.IsNaN(v) && !math.IsInf(v, 0) {
			return strconv.AppendFloat(dst, v, 'g', -1, 64), nil
		}
	case string:
		if utf8.ValidString(v) {
			return appendQuoted(dst, v), nil
		}
	}
	return nil, errType
}

// appendQuoted escapes only what JSON requires, so that text does not grow needlessly.
func appendQuoted(dst []byte, text string) []byte {
	dst = append(dst, '"')
	for _, c := range []byte(text) {
		switch {
		case c == '"' || c == '\\':
			dst = append(dst, '\\', c)
		case c == '\n':
			dst = append(dst, `\n`...)
		case c < ' ':
			dst = fmt.Appendf(dst, `\u%04x`, c)
		default:
			dst = append(dst, c)
		}
	}
	return append(dst, '"')
}

// scalar converts a value to the content of a field with a binary encoding: its bits, or else its bytes.
func (s *shape) scalar(value any) (bits uint64, content []byte, ok bool) {
	switch v := value.(type) {
	case nil:
		return 0, nil, s.kind == Null
	case bool:
		return protowire.EncodeBool(v), nil, s.kind == Bool
	case []byte:
		fits := s.encoding != fixedBytes || len(v) == s.size
		return 0, v, s.kind == Bytes && fits && (len(v) > 0 || s.logical != "decimal")
	case string:
		if s.symbols == nil {
			return 0, []byte(v), s.kind == String && utf8.ValidString(v) && (s.logical != "uuid" || uuidForm.MatchString(v))
		}
		for number, symbol := range s.symbols {
			if string(symbol) == v {
				return uint64(number), nil, true
			}
		}
		return 0, nil, false
	}
	bits, ok = s.number(value)
	return bits, nil, ok && s.kind == Number
}

func (s *shape) number(value any) (bits uint64, ok bool) {
	isFloat := s.encoding == float32Bits || s.encoding == float64Bits
	switch v := value.(type) {
	case float64:
		if s.encoding == float32Bits {
			return uint64(math.Float32bits(float32(v))), math.IsInf(float64(float32(v)), 0) == math.IsInf(v, 0)
		}
		return math.Float64bits(v), isFloat
	case uint64:
		switch {
		case isFloat:
			return s.exactFloat(new(big.Float).SetUint64(v))
		case v <= math.MaxInt64:
			return s.number(int64(v))
		}
		return v, s.unsigned && !s.narrow
	case int64:
		switch {
		case isFloat:
			return s.exactFloat(new(big.Float).SetInt64(v))
		case s.unsigned:
			return uint64(v), v >= 0 && (!s.narrow || v <= math.MaxUint32)
		}
		return uint64(v), !s.narrow || int64(int32(v)) == v
	}
	return 0, false
}

// exactFloat converts an integer, unless that would round it.
func (s *shape) exactFloat(integer *big.Float) (bits uint64, ok bool) {
	f, accuracy := integer.Float64()
	if s.encoding == float32Bits {
		_, accuracy = integer.Float32()
	}
	bits, ok = s.number(f)
	return bits, ok && accuracy == big.Exact
}

// appendBranch appends the index of an Avro type in its union, if it is part of one.
func (s *shape) appendBranch(dst []byte) []byte {
	if s.union == nil {
		return dst
	}
	return binary.AppendVarint(dst, int64(slices.Index(s.union.branches, s)))
}

// appendAvro keeps the branch of a union if it can hold the value, and otherwise takes the first that can.
func appendAvro(dst []byte, s *shape, value any) ([]byte, error) {
	choices := []*shape{s}
	if s.union != nil {
		choices = append(choices, s.union.branches...)
	}
	for _, s := range choices {
		bits, content, ok := s.scalar(value)
		if !ok {
			continue
		}
		switch dst = s.appendBranch(dst); s.encoding {
		case zigzag:
			return binary.AppendVarint(dst, int64(bits)), nil
		case oneByte:
			return append(dst, byte(bits)), nil
		case float32Bits:
			return binary.LittleEndian.AppendUint32(dst, uint32(bits)), nil
		case float64Bits:
			return binary.LittleEndian.AppendUint64(dst, bits), nil
		case delimited:
			return append(binary.AppendVarint(dst, int64(len(content))), content...), nil
		default:
			return append(dst, content...), nil
		}
	}
	return nil, errType
}

// appendProtobuf appends a value without its tag.
func appendProtobuf(dst []byte, s *shape, value any) ([]byte, error) {
	bits, content, ok := s.scalar(value)
	switch wire := s.wireType(); {
	case !ok:
		return nil, errType
	case s.encoding == zigzag:
		return protowire.AppendVarint(dst, protowire.EncodeZigZag(int64(bits))), nil
	case wire == protowire.VarintType:
		return protowire.AppendVarint(dst, bits), nil
	case wire == protowire.Fixed32Type:
		return protowire.AppendFixed32(dst, uint32(bits)), nil
	case wire == protowire.Fixed64Type:
		return protowire.AppendFixed64(dst, bits), nil
	}
	return protowire.AppendBytes(dst, content), nil
}
