package field

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/strandline-io/strandline/plugins"
)

// SchemaID returns the ID in a record's framing, if it seems to have one.
func SchemaID(value []byte, headers []plugins.Header) (ID, bool) {
	id, _, _, ok := readFraming(value, headers)
	return id, ok
}

// readFraming returns the schema's ID, and what follows it in the value or in the header.
func readFraming(value []byte, headers []plugins.Header) (id ID, rest []byte, inHeader, ok bool) {
	for _, h := range slices.Backward(headers) {
		if holdsID(h) {
			value, inHeader = h.Value, true
			break
		}
	}
	switch {
	case len(value) > idBytes && value[0] == byNumber:
		return ID{Number: int32(binary.BigEndian.Uint32(value[1:]))}, value[1+idBytes:], inHeader, true
	case len(value) > len(id.GUID) && value[0] == byGUID:
		return ID{GUID: [16]byte(value[1:])}, value[1+len(id.GUID):], inHeader, true
	}
	return ID{}, nil, false, false
}

// JSON returns the field as conditions see it, on one line. Bytes are in base64, a number that
// JSON cannot express is a string, and an Opaque field is null. Names repeat in every element of a list,
// so a small value can have a large result: JSON fails above limit bytes.
func (v Value) JSON(limit int) ([]byte, error) {
	var out []byte
	if v.n.shape == nil { // it is JSON already, possibly on several lines
		var line bytes.Buffer
		if err := json.Compact(&line, v.d.src[v.n.start:v.n.end]); err != nil {
			return nil, errors.New("the value is not valid JSON")
		}
		out = line.Bytes()
	} else {
		out = v.appendJSON(nil, limit)
	}
	if len(out) > limit {
		return nil, fmt.Errorf("the decoded value has more than %d bytes", limit)
	}
	return out, nil
}

func (v Value) appendJSON(out []byte, limit int) []byte {
	switch v.Kind() {
	case Bool:
		return strconv.AppendBool(out, v.Bool())
	case Number:
		return appendNumber(out, v.Number())
	case String:
		return appendQuoted(out, string(v.Bytes()))
	case Bytes:
		return append(base64.StdEncoding.AppendEncode(append(out, '"'), v.Bytes()), '"')
	case List:
		return append(v.appendChildren(append(out, '['), limit), ']')
	case Object:
		return append(v.appendChildren(append(out, '{'), limit), '}')
	default:
		return append(out, "null"...)
	}
}

func (v Value) appendChildren(out []byte, limit int) []byte {
	first := len(out)
	for name, child := range v.Children() {
		if len(out) > limit {
			break
		}
		if len(out) > first {
			out = append(out, ',')
		}
		if v.Kind() == Object {
			out = append(appendQuoted(out, string(name)), ':')
		}
		out = child.appendJSON(out, limit)
	}
	return out
}

func appendNumber(out []byte, number any) []byte {
	f, isFloat := number.(float64)
	switch size := math.Abs(f); {
	case !isFloat:
		return fmt.Append(out, number)
	case math.IsNaN(f) || math.IsInf(f, 0):
		return fmt.Appendf(out, `"%v"`, f)
	case size != 0 && (size < 1e-6 || size >= 1e21):
		return strconv.AppendFloat(out, f, 'e', -1, 64)
	}
	return strconv.AppendFloat(out, f, 'f', -1, 64)
}
