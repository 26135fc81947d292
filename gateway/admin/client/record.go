package client

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"
)

// Record is a polled or produced record. A nil key or value is null.
//
// In JSON, UTF-8 data is in "key" and "value", and other data in "key_base64" and "value_base64".
// Headers use the same fields. The encoding is lossless.
type Record struct {
	Offset    int64     // ignored by Produce
	Timestamp time.Time // if zero, Produce uses the node's time
	Key       []byte
	Value     []byte
	Headers   []Header
	Base64    bool // encode all data as base64
}

// Header is a record header. Its key may contain any bytes.
type Header struct {
	Key   string
	Value []byte
}

// pairOut is the JSON encoding of the key and value of a record or header: text, base64 or an
// explicit null. Nil fields are omitted.
type pairOut struct {
	Key         json.RawMessage `json:"key,omitempty"`
	KeyBase64   []byte          `json:"key_base64,omitempty"`
	Value       json.RawMessage `json:"value,omitempty"`
	ValueBase64 []byte          `json:"value_base64,omitempty"`
}

// MarshalJSON implements json.Marshaler.
func (r Record) MarshalJSON() ([]byte, error) {
	out := struct {
		Offset    int64    `json:"offset"`
		Timestamp *Instant `json:"timestamp"`
		pairOut
		Headers []pairOut `json:"headers"`
	}{Offset: r.Offset, pairOut: pairOf(r.Key, r.Value, r.Base64), Headers: make([]pairOut, len(r.Headers))}
	if !r.Timestamp.IsZero() {
		out.Timestamp = new(Instant(r.Timestamp.UnixMilli()))
	}
	for i, h := range r.Headers {
		out.Headers[i] = pairOf(append([]byte{}, h.Key...), h.Value, r.Base64)
	}
	return json.Marshal(out)
}

func pairOf(key, value []byte, binary bool) (p pairOut) {
	p.Key, p.KeyBase64 = quote(key, binary)
	p.Value, p.ValueBase64 = quote(value, binary)
	return p
}

// quote returns b as JSON text, or as bytes if it is not valid UTF-8 or base64 was requested.
func quote(b []byte, binary bool) (text json.RawMessage, bytes []byte) {
	switch {
	case b == nil:
		return json.RawMessage("null"), nil
	case len(b) > 0 && (binary || !utf8.Valid(b)):
		return nil, b
	}
	text, _ = json.Marshal(string(b)) // Text can always be encoded.
	return text, nil
}

// pairIn is the decoding counterpart of pairOut. A missing field is null.
type pairIn struct {
	Key         *string    `json:"key"`
	KeyBase64   []byte     `json:"key_base64"`
	Value       *jsonValue `json:"value"`
	ValueBase64 []byte     `json:"value_base64"`
}

// jsonValue is the content of a JSON string, or the source text of any other JSON value.
type jsonValue string

func (v *jsonValue) UnmarshalJSON(b []byte) error {
	if b[0] == '"' {
		return json.Unmarshal(b, (*string)(v))
	}
	*v = jsonValue(b)
	return nil
}

func (p pairIn) bytes() (key, value []byte, err error) {
	key, value = p.KeyBase64, p.ValueBase64
	if p.Key != nil {
		key = []byte(*p.Key)
	}
	if p.Value != nil {
		value = []byte(*p.Value)
	}
	if p.Key != nil && p.KeyBase64 != nil || p.Value != nil && p.ValueBase64 != nil {
		err = errors.New("give each key and value as text or in base64, not both")
	}
	return key, value, err
}

// UnmarshalJSON implements json.Unmarshaler.
func (r *Record) UnmarshalJSON(b []byte) error {
	var in struct {
		Offset    int64    `json:"offset"`
		Timestamp *Instant `json:"timestamp"`
		pairIn
		Headers []pairIn `json:"headers"`
	}
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.DisallowUnknownFields() // otherwise a misspelled field would be stored as null
	if err := dec.Decode(&in); err != nil {
		if corrupt, ok := errors.AsType[base64.CorruptInputError](err); ok {
			err = corrupt
		} else if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok { // the decoder's message names Go types
			err = fmt.Errorf("unexpected JSON %s", wrong.Value)
		} else if strings.Contains(err.Error(), "unknown field") {
			return fmt.Errorf(`decode record: %w (a record has the form {"key": ..., "value": ...})`, err)
		}
		return fmt.Errorf("decode record: %w (a key must be text or null; use key_base64 and value_base64 for binary data)", err)
	}
	out := Record{Offset: in.Offset}
	if in.Timestamp != nil {
		out.Timestamp = time.UnixMilli(int64(*in.Timestamp)).UTC()
	}
	var err error
	if out.Key, out.Value, err = in.bytes(); err != nil {
		return err
	}
	for _, h := range in.Headers {
		key, value, err := h.bytes()
		if key == nil && err == nil {
			err = errors.New("key is required")
		}
		if err != nil {
			return fmt.Errorf("decode record header %d: %w", len(out.Headers), err)
		}
		out.Headers = append(out.Headers, Header{string(key), value})
	}
	*r = out
	return nil
}
