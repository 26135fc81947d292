package field

import (
	"encoding/binary"
	"errors"
)

var errAvro = errors.New("the value does not match its Avro schema")

func (d *Decoder) decodeAvro(root *shape, at int) error {
	end, err := d.avroValue(noParent, nil, root, at, 0)
	if err == nil && end != len(d.src) {
		return errAvro
	}
	return err
}

// avroValue indexes the value that starts at a position, and returns its end.
func (d *Decoder) avroValue(parent int32, name []byte, s *shape, at, depth int) (end int, _ error) {
	head := at
	if s.encoding == union {
		index, next, err := d.avroLong(at)
		if err != nil || index < 0 || index >= int64(len(s.branches)) {
			return 0, errAvro
		}
		s, at = s.branches[index], next
	}
	i, n, err := d.add(parent, name, s, head)
	switch {
	case err != nil:
		return 0, err
	case s.kind != Object && s.kind != List:
		at, err = d.avroScalar(n, at)
	case depth == MaxDepth:
		return 0, errDepth
	case s.encoding == blocks:
		at, err = d.avroBlocks(i, s, at, depth+1)
	default:
		for _, m := range s.record.members {
			if at, err = d.avroValue(i, m.name, m.shape, at, depth+1); err != nil {
				break
			}
		}
	}
	d.nodes[i].end = int32(at)
	return at, err
}

func (d *Decoder) avroScalar(n *node, at int) (end int, err error) {
	switch s := n.shape; s.encoding {
	case zigzag:
		var number int64
		number, end, err = d.avroLong(at)
		n.bits = uint64(number)
		if s.narrow && int64(int32(number)) != number || s.symbols != nil && s.symbols[number] == nil {
			err = errAvro
		}
	case oneByte:
		if n.bits, end, err = d.littleEndian(at, 1, len(d.src)); n.bits > 1 {
			err = errAvro
		}
	case float32Bits:
		n.bits, end, err = d.littleEndian(at, 4, len(d.src))
	case float64Bits:
		n.bits, end, err = d.littleEndian(at, 8, len(d.src))
	case fixedBytes:
		if s.size > len(d.src)-at {
			return 0, errTruncated
		}
		n.start, end = int32(at), at+s.size
	case delimited:
		at, end, err = d.avroBytes(at, s.kind == String)
		n.start = int32(at)
	default:
		end = at
	}
	return end, err
}

func (d *Decoder) littleEndian(at, size, limit int) (bits uint64, end int, _ error) {
	if size > limit-at {
		return 0, 0, errTruncated
	}
	var padded [8]byte
	copy(padded[:], d.src[at:at+size])
	return binary.LittleEndian.Uint64(padded[:]), at + size, nil
}

func (d *Decoder) avroLong(at int) (_ int64, end int, _ error) {
	n, size := binary.Varint(d.src[at:])
	if size <= 0 {
		return 0, 0, errTruncated
	}
	return n, at + size, nil
}

// avroBytes returns the range that the length at a position announces.
func (d *Decoder) avroBytes(at int, text bool) (start, end int, _ error) {
	size, start, err := d.avroLong(at)
	if err != nil || size < 0 || size > int64(len(d.src)-start) {
		return 0, 0, errTruncated
	}
	if end = start + int(size); text && !isText(d.src[start:end]) {
		return 0, 0, errUTF8
	}
	return start, end, nil
}

// avroBlocks indexes an array or a map. A negative count means that the block's size follows.
func (d *Decoder) avroBlocks(parent int32, s *shape, at, depth int) (end int, _ error) {
	for {
		count, start, err := d.avroLong(at)
		if err != nil || count == 0 {
			return start, err
		}
		sized, blockEnd := count < 0, 0
		if sized {
			head := start
			if start, blockEnd, err = d.avroBytes(head, false); err != nil {
				return 0, err
			}
			count, d.frames = -count, append(d.frames, frame{int32(head), int32(start), int32(blockEnd)})
		}
		if count < 0 || count > int64(d.maxNodes-len(d.nodes)) {
			return 0, errFields
		}
		if at, err = d.avroElements(parent, s, int(count), start, depth); err != nil {
			return 0, err
		}
		if sized && at != blockEnd {
			return 0, errTruncated
		}
	}
}

func (d *Decoder) avroElements(parent int32, s *shape, count, at, depth int) (end int, err error) {
	for range count {
		var name []byte
		if s.kind == Object {
			var start int
			if start, at, err = d.avroBytes(at, true); err != nil {
				return 0, err
			}
			name = d.src[start:at]
		}
		if at, err = d.avroValue(parent, name, s.element, at, depth); err != nil {
			return 0, err
		}
	}
	return at, nil
}
