package field

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/strandline-io/strandline/plugins"
)

// Format is the encoding of a topic's values.
type Format string

// The formats. Avro and Protobuf have Confluent's framing, and JSON may have it with a JSON Schema.
const (
	JSON     Format = "json"
	Avro     Format = "avro"
	Protobuf Format = "protobuf"
)

// Limits of one value.
const (
	MaxDepth  = 100
	MaxFields = 1 << 19 // including the elements of lists
	MaxBytes  = 1 << 30

	// An Avro null takes no bytes, so a short value could otherwise claim MaxFields of them.
	freeFields    = 4096
	fieldsPerByte = 4
)

// maxUnusableIDs limits the failed lookups of a Decoder. Values in another format can look like any ID.
const maxUnusableIDs = 1000

var (
	errDepth     = fmt.Errorf("the value is nested more than %d levels deep", MaxDepth)
	errFields    = errors.New("the value has too many fields and list elements")
	errTruncated = errors.New("the value ends early or has an invalid length")
	errUTF8      = errors.New("the value has text that is not UTF-8")
)

// ErrUnavailable marks a failed schema lookup that says nothing about the value, and may succeed later.
var ErrUnavailable = errors.New("the schema registry is unavailable")

// ID identifies a schema in a registry, either by number or by GUID.
type ID struct {
	Number int32
	GUID   [16]byte
}

// String returns the form that the registry's API uses.
func (id ID) String() string {
	if g := id.GUID; g != [16]byte{} {
		return string(AppendUUID(nil, g[:]))
	}
	return fmt.Sprint(id.Number)
}

// Lookup finds a schema. An error that does not wrap ErrUnavailable means that the ID is unusable.
type Lookup func(ID) (*Schema, error)

// Decoder decodes one value after another, and reuses its memory. It belongs to one goroutine.
type Decoder struct {
	format   Format
	detects  bool // format is that of the current value
	lookup   Lookup
	schemas  map[ID]lookupResult
	unusable int

	src      []byte
	nodes    []node
	ownNodes []node // the buffer of nodes, while those belong to a Saved
	maxNodes int
	frames   []frame // ordered by position
	splices  []splice
	masked   []*node // the strings that splices replace with Redacted
	seen     []int32 // a stack, for the open Protobuf messages

	appended string     // the fields that Set adds to the root of a Protobuf value
	json     subschemas // only the root of the value's JSON Schema; nil if it has none
	payload  int        // the start of a value with a JSON Schema, after its framing
	missed   error      // see Missed

	embedded     *connectType // the last embedded schema, which most values repeat
	embeddedText []byte
	checker      *Decoder // of edited envelopes
}

type lookupResult struct {
	schema *Schema
	err    error
}

// NewDecoder returns a decoder. JSON without a schema ID needs no lookup.
func NewDecoder(format Format, lookup Lookup) *Decoder {
	return &Decoder{format: format, lookup: lookup, schemas: map[ID]lookupResult{}}
}

// NewDetector returns a decoder that takes the format from each value's schema, and otherwise expects JSON.
func NewDetector(lookup Lookup) *Decoder {
	d := NewDecoder(JSON, lookup)
	d.detects = true
	return d
}

// KeyHeaders returns the headers with which Decode reads a record's key, or nil if none has its schema ID.
func KeyHeaders(headers []plugins.Header) []plugins.Header {
	for _, h := range slices.Backward(headers) {
		if h.Key == "__key_schema_id" {
			return []plugins.Header{{Key: idHeader, Value: h.Value}}
		}
	}
	return nil
}

// Decode checks and indexes a record's value. The result is valid until the next call.
func (d *Decoder) Decode(value []byte, headers []plugins.Header) (Value, error) {
	if d.ownNodes != nil {
		d.nodes, d.ownNodes = d.ownNodes, nil
	}
	d.src, d.nodes, d.frames, d.splices, d.seen = value, d.nodes[:0], d.frames[:0], d.splices[:0], d.seen[:0]
	d.maxNodes = min(MaxFields, freeFields+fieldsPerByte*len(value))
	d.appended, d.json, d.missed, d.masked = "", nil, nil, d.masked[:0]
	if d.detects {
		d.format = JSON
	}
	var err error
	switch {
	case len(value) > MaxBytes:
		err = fmt.Errorf("the value has more than %d bytes", MaxBytes)
	case d.format == JSON && (len(value) <= idBytes || value[0] > byGUID) && !slices.ContainsFunc(headers, holdsID):
		if err = d.decodeJSON(0); err == nil {
			d.bindEnvelope()
		}
	case d.lookup == nil:
		err = errors.New("the record seems to have a schema ID, but no schemas are available")
	default:
		err = d.decodeFramed(headers)
	}
	if err != nil {
		return Value{}, err
	}
	return Value{d, &d.nodes[0]}, nil
}

// Confluent's framing is a version byte, the schema's ID and, in Protobuf, the position of the message
// in the schema. It is in a header, or else it precedes the payload.
const (
	idHeader = "__value_schema_id"
	byNumber = 0
	byGUID   = 1
	idBytes  = 4
)

func holdsID(h plugins.Header) bool { return h.Key == idHeader }

func (d *Decoder) decodeFramed(headers []plugins.Header) error {
	id, framing, inHeader, ok := readFraming(d.src, headers)
	if !ok {
		return errors.New("the record has no schema ID in its value or its headers")
	}
	schema, err := d.schema(id)
	if err != nil {
		return err
	}
	d.format = schema.format
	var root *shape
	if d.format == Protobuf {
		if root, framing, err = schema.message(framing); err != nil {
			return err
		}
	}
	start := len(d.src) - len(framing)
	if inHeader {
		start = 0
	}
	switch d.format {
	case Protobuf:
		err = d.decodeProtobuf(root, start)
	case Avro:
		err = d.decodeAvro(schema.roots[0], start)
	default:
		d.json, d.payload = schema.json, start
		err = d.decodeJSON(start)
	}
	if err == nil && schema.encrypted != nil {
		Value{d, &d.nodes[0]}.markEncrypted(schema.encrypted, false)
	}
	return err
}

func (d *Decoder) schema(id ID) (*Schema, error) {
	found, known := d.schemas[id]
	if known {
		return found.schema, found.err
	}
	if d.unusable == maxUnusableIDs {
		return nil, fmt.Errorf("schema %s was not looked up, because %d other IDs were unusable", id, d.unusable)
	}
	found.schema, found.err = d.lookup(id)
	if errors.Is(found.err, ErrUnavailable) {
		return nil, found.err
	}
	if found.err == nil && found.schema.format != d.format && !d.detects {
		found.err = fmt.Errorf("schema %s has the format %s, not %s; set strandline.value.format",
			id, found.schema.format, d.format)
	}
	if found.err != nil {
		d.unusable++
	}
	d.schemas[id] = found
	return found.schema, found.err
}

// Schemas returns the usable schemas of the values so far.
func (d *Decoder) Schemas() map[ID]*Schema {
	out := map[ID]*Schema{}
	for id, found := range d.schemas {
		if found.err == nil {
			out[id] = found.schema
		}
	}
	return out
}

// isText is utf8.Valid, but faster for the short ASCII strings that most fields hold.
func isText(b []byte) bool {
	const word, highBits = 8, 0x8080808080808080
	if len(b) < word {
		return utf8.Valid(b)
	}
	seen := binary.LittleEndian.Uint64(b[len(b)-word:])
	for rest := b; len(rest) > word; rest = rest[word:] {
		seen |= binary.LittleEndian.Uint64(rest)
	}
	return seen&highBits == 0 || utf8.Valid(b)
}

// noParent is the parent of the root.
const noParent = -1

// add appends a node as the last child of parent. The pointer is valid until the next call.
func (d *Decoder) add(parent int32, name []byte, s *shape, head int) (int32, *node, error) {
	i := int32(len(d.nodes))
	if int(i) >= d.maxNodes {
		return 0, nil, errFields
	}
	d.nodes = append(d.nodes, node{})
	n := &d.nodes[i]
	n.name, n.shape, n.head, n.start, n.end = name, s, int32(head), int32(head), int32(head)
	if s != nil {
		n.kind = s.kind
	}
	if parent != noParent {
		p := &d.nodes[parent]
		if p.last == 0 {
			p.first = i
		} else {
			d.nodes[p.last].next = i
		}
		p.last = i
		p.children++
	}
	return i, n, nil
}
