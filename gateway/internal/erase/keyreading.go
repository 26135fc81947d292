package erase

// Keys as Kafka's serializers and Kafka Streams write them.

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"strconv"
	"strings"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
)

// framing is what Kafka Streams adds to a key.
type framing string

const (
	unframed    framing = ""
	window      framing = "window"       // the key and the window's start
	windowStore framing = "window-store" // the key, a timestamp and a sequence number of four bytes
	session     framing = "session"      // the key, the session's end and its start
	outerJoin   framing = "outer-join"   // a timestamp, a byte for the side, and the key
)

func framings() [5]framing { return [...]framing{session, windowStore, window, outerJoin, unframed} }

// isTimestamp reports whether eight bytes are a time from 1972 to 2109, as neither text nor a counter is.
func isTimestamp(b []byte) bool {
	millis := binary.BigEndian.Uint64(b)
	return 1<<36 <= millis && millis < 1<<42
}

// inner returns the key within a framing, or nil if the layout is another.
func (f framing) inner(key []byte) []byte {
	switch n := len(key); {
	case f == unframed:
		return key
	case f == window && n > 8 && isTimestamp(key[n-8:]):
		return key[:n-8]
	case f == windowStore && n > 12 && isTimestamp(key[n-12:]) && key[n-4] < 0x80:
		return key[:n-12]
	case f == session && n > 16 && isTimestamp(key[n-16:]) && isTimestamp(key[n-8:]) &&
		bytes.Compare(key[n-16:n-8], key[n-8:]) >= 0:
		return key[:n-16]
	case f == outerJoin && n > 9 && isTimestamp(key) && key[8] <= 1:
		return key[9:]
	}
	return nil
}

// keyFormat is the serializer of a key.
type keyFormat string

const (
	textKey   keyFormat = "text"
	intKey    keyFormat = "int"
	longKey   keyFormat = "long"
	uuidKey   keyFormat = "uuid"
	jsonKey   keyFormat = "json"
	schemaKey keyFormat = "schema"
)

func keyFormats() [6]keyFormat {
	return [...]keyFormat{textKey, intKey, longKey, uuidKey, jsonKey, schemaKey}
}

func (f keyFormat) hasFields() bool { return f == jsonKey || f == schemaKey }

// scalar returns the identifier in a key without fields, or nil if the key has another format.
func (f keyFormat) scalar(key []byte) []byte {
	switch {
	case f == textKey, f == uuidKey && len(key) == 36: // Kafka's UUIDSerializer writes text
		return key
	case f == intKey && len(key) == 4:
		return strconv.AppendInt(nil, int64(int32(binary.BigEndian.Uint32(key))), 10)
	case f == longKey && len(key) == 8:
		return strconv.AppendInt(nil, int64(binary.BigEndian.Uint64(key)), 10)
	case f == uuidKey && len(key) == 16:
		return field.AppendUUID(nil, key)
	}
	return nil
}

// decode reads a key with fields. fits is false if the key does not look like one of this format.
func (f keyFormat) decode(
	d *field.Decoder, key []byte, headers []plugins.Header,
) (v field.Value, fits bool, err error) {
	headers = field.KeyHeaders(headers)
	if f == schemaKey {
		id, framed := field.SchemaID(key, headers)
		fits = framed && id != field.ID{}
	} else if text := bytes.TrimSpace(key); len(text) > 0 && headers == nil {
		fits = strings.IndexByte(`{["`, text[0]) >= 0 || field.IsNumeral(text)
	}
	if fits {
		v, err = d.Decode(key, headers)
	}
	return v, fits, withoutGUID(err, key, headers)
}

// keyReading says where a key has its identifier.
type keyReading struct {
	framing framing
	format  keyFormat
	path    field.Path
}

// parseKeyReading parses FRAMING, FORMAT or FRAMING+FORMAT, where a format with fields can end in :PATH.
func parseKeyReading(text string) (r keyReading, err error) {
	head, path, hasPath := strings.Cut(text, ":")
	first, second, hasBoth := strings.Cut(head, "+")
	knownFramings, knownFormats := framings(), keyFormats()
	switch framed := first != "" && slices.Contains(knownFramings[:], framing(first)); {
	case framed && hasBoth:
		r.framing, r.format = framing(first), keyFormat(second)
	case framed:
		r.framing, r.format = framing(first), textKey
	default:
		r.format = keyFormat(head)
	}
	if !slices.Contains(knownFormats[:], r.format) || hasPath && !r.format.hasFields() {
		return r, invalid("key=%.80q must be a format (text, int, long, uuid, json[:PATH] or schema[:PATH]), "+
			"a framing (window, window-store, session or outer-join), or FRAMING+FORMAT", text)
	}
	if hasPath {
		if r.path, err = field.ParsePath(path); err != nil {
			return r, invalid("%w", err)
		}
	}
	return r, nil
}

// String returns the shortest form that parseKeyReading reads.
func (r keyReading) String() string {
	text := cmp.Or(string(r.framing), string(r.format))
	if r.framing != unframed && r.format != textKey {
		text += "+" + string(r.format)
	}
	if len(r.path) > 0 {
		text += ":" + r.path.String()
	}
	return text
}
