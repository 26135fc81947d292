package field

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

var (
	errProtobuf = errors.New("the value does not match its Protobuf schema")
	errGroup    = errors.New("the value has a Protobuf group, which is not supported")
	// No serializer writes such a value. Parsers merge its parts, so removing one could expose another.
	errMerged = errors.New("the value sets a Protobuf message or oneof more than once")
	errIndex  = errors.New("the record names a message that its Protobuf schema does not have")
	// Serializers disagree on whether the entry type of a map counts as a nested message.
	errAmbiguousIndex = errors.New("the record's message is nested in another after a map, so its index is ambiguous")
)

// message reads the indexes that select a message of the schema. An empty list selects the first.
func (s *Schema) message(framing []byte) (_ *shape, rest []byte, _ error) {
	count, size := binary.Varint(framing)
	if size <= 0 || count < 0 {
		return nil, nil, errIndex
	}
	selected, choices := s.roots[0], s.roots
	for rest = framing[size:]; count > 0; count-- {
		index, size := binary.Varint(rest)
		if size <= 0 || index < 0 || index >= int64(len(choices)) {
			return nil, nil, errIndex
		}
		if slices.Contains(choices[:index+1], nil) {
			return nil, nil, errAmbiguousIndex
		}
		selected, choices, rest = choices[index], choices[index].record.nested, rest[size:]
	}
	if selected == nil {
		return nil, nil, errIndex
	}
	return selected, rest, nil
}

// wireField is one occurrence of a field. Its tag starts at head, and its value is [at, end).
type wireField struct {
	number        protowire.Number
	wire          protowire.Type
	head, at, end int
}

// nextField reads the field that starts at head and must end by limit.
func (d *Decoder) nextField(head, limit int) (wireField, error) {
	number, wire, tagSize := protowire.ConsumeTag(d.src[head:limit])
	if tagSize < 0 || number > protowire.MaxValidNumber {
		return wireField{}, errProtobuf
	}
	at := head + tagSize
	if wire == protowire.BytesType && at < limit && int(d.src[at]) < min(0x80, limit-at) { // a length of one byte
		return wireField{number, wire, head, at, at + 1 + int(d.src[at])}, nil
	}
	size := protowire.ConsumeFieldValue(number, wire, d.src[at:limit])
	if size < 0 {
		return wireField{}, errTruncated
	}
	return wireField{number, wire, head, at, at + size}, nil
}

// content returns the start of a length-delimited field's content.
func (d *Decoder) content(f wireField) int {
	_, size := protowire.ConsumeVarint(d.src[f.at:f.end])
	return f.at + size
}

// enter is content for a field whose length changes with the fields that it contains.
func (d *Decoder) enter(f wireField) int {
	start := d.content(f)
	d.frames = append(d.frames, frame{int32(f.at), int32(start), int32(f.end)})
	return start
}

func (d *Decoder) decodeProtobuf(root *shape, at int) error {
	i, _, err := d.add(noParent, nil, root, at)
	if err != nil {
		return err
	}
	return d.protoMessage(i, root.record, at, len(d.src), 0)
}

func (d *Decoder) protoMessage(parent int32, r *record, at, end, depth int) error {
	if depth >= MaxDepth {
		return errDepth
	}
	base := len(d.seen) // d.seen[base+slot] is the first node of a member or a oneof, or 0
	d.seen = append(d.seen, make([]int32, r.slots)...)
	for at < end {
		f, err := d.nextField(at, end)
		if err != nil {
			return err
		}
		at = f.end
		m := r.numbered(f.number)
		if m == nil {
			continue
		}
		earlier := d.seen[base+m.slot]
		if earlier == 0 {
			d.seen[base+m.slot] = int32(len(d.nodes))
		}
		switch s := m.shape; {
		case s.element != nil:
			err = d.protoRepeated(parent, earlier, m, f, depth+1)
		case earlier != 0 && (s.record != nil || d.nodes[earlier].shape != s):
			err = errMerged
		default:
			err = d.protoValue(parent, m.name, s, f, depth+1)
		}
		if err != nil {
			return err
		}
	}
	d.seen = d.seen[:base]
	return nil
}

// numbered returns the member with a number, or nil. Most messages number their fields in order, which saves hashing.
func (r *record) numbered(number protowire.Number) *member {
	if i := int(number) - 1; i < len(r.members) && r.members[i].number == number {
		return r.members[i]
	}
	return r.byNumber[int32(number)]
}

// protoRepeated adds an occurrence of a repeated field or a map to its node, which is 0 for the first.
// The occurrences need not be adjacent, so that node has no bytes, and a hidden sibling marks each.
func (d *Decoder) protoRepeated(parent, list int32, m *member, f wireField, depth int) (err error) {
	s := m.shape
	if list == 0 {
		if list, _, err = d.add(parent, m.name, s, f.head); err != nil {
			return err
		}
	}
	_, marker, err := d.add(parent, m.name, s, f.head)
	if err != nil {
		return err
	}
	marker.hidden, marker.end = true, int32(f.end)
	switch {
	case f.wire == protowire.BytesType && s.key != nil:
		return d.protoEntry(list, s, d.enter(f), f.end, depth)
	case s.key != nil:
		return errProtobuf
	case f.wire != protowire.BytesType || s.packed == nil:
		return d.protoValue(list, nil, s.element, f, depth+1)
	}
	for at, wire := d.enter(f), s.packed.wireType(); at < f.end && err == nil; {
		size := protowire.ConsumeFieldValue(f.number, wire, d.src[at:f.end])
		if size < 0 {
			return errTruncated
		}
		err = d.protoValue(list, nil, s.packed, wireField{f.number, wire, at, at, at + size}, depth+1)
		at += size
	}
	return err
}

// protoEntry adds an entry to a map. Its name is the key, or the key's usual text.
func (d *Decoder) protoEntry(parent int32, s *shape, at, end, depth int) error {
	const keyNumber, valueNumber = 1, 2
	key, value := node{shape: s.key, kind: s.key.kind}, wireField{}
	for at < end {
		f, err := d.nextField(at, end)
		switch {
		case err != nil:
		case f.number == keyNumber:
			err = d.protoScalar(&key, f)
		case f.number == valueNumber && value.number != 0:
			err = errMerged
		case f.number == valueNumber:
			value = f
		}
		if err != nil {
			return err
		}
		at = f.end
	}
	name := d.src[key.start:key.end]
	switch key.kind {
	case Number:
		name = fmt.Append(nil, Value{d, &key}.Number())
	case Bool:
		name = fmt.Append(nil, key.bits != 0)
	default:
	}
	if value.number == 0 {
		_, _, err := d.add(parent, name, s.element, end)
		return err
	}
	return d.protoValue(parent, name, s.element, value, depth+1)
}

func (d *Decoder) protoValue(parent int32, name []byte, s *shape, f wireField, depth int) error {
	i, n, err := d.add(parent, name, s, f.head)
	if err != nil {
		return err
	}
	n.end = int32(f.end)
	switch {
	case s.encoding == group:
		return errGroup
	case s.kind == Opaque:
		return nil
	case s.record == nil:
		return d.protoScalar(n, f)
	case f.wire != protowire.BytesType:
		return errProtobuf
	}
	return d.protoMessage(i, s.record, d.enter(f), f.end, depth)
}

func (d *Decoder) protoScalar(n *node, f wireField) (err error) {
	s := n.shape
	if f.wire != s.wireType() {
		return errProtobuf
	}
	switch f.wire {
	case protowire.BytesType:
		n.start, n.end = int32(d.content(f)), int32(f.end)
		if s.kind == String && !isText(d.src[n.start:n.end]) {
			return errUTF8
		}
	case protowire.VarintType:
		n.bits, _ = protowire.ConsumeVarint(d.src[f.at:f.end])
	default:
		n.bits, _, err = d.littleEndian(f.at, f.end-f.at, f.end)
	}
	if s.narrow {
		n.bits = uint64(uint32(n.bits))
	}
	if s.encoding == zigzag {
		n.bits = uint64(protowire.DecodeZigZag(n.bits))
	} else if s.narrow && !s.unsigned {
		n.bits = uint64(int32(n.bits))
	}
	if s.symbols != nil && s.symbols[int64(n.bits)] == nil {
		n.kind = Opaque
	}
	return err
}
