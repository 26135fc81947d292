package field

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
)

// Redacted replaces a string.
const Redacted = "REDACTED"

// splice replaces the bytes [from, end) of the value.
type splice struct {
	from, end int32
	with      string
}

// frame is a length prefix at head that counts the bytes [start, end).
type frame struct{ head, start, end int32 }

// Redact marks the fields at a path of the decoded value for Edited, and reports whether there are any.
// A string becomes Redacted. Anything else becomes null where the schema allows that, and otherwise the
// zero value of its type. If the schema allows neither, Redact fails and the value must not be edited.
func (d *Decoder) Redact(path Path) (found bool, err error) {
	if d.json != nil {
		found, err = d.redactWithin(path)
	} else {
		found, err = d.redactBelow(&d.nodes[0], path)
	}
	if err != nil {
		return false, fmt.Errorf("%s cannot be redacted: %w", path, err)
	}
	return found, nil
}

func (d *Decoder) redactBelow(n *node, path Path) (found bool, _ error) {
	if len(path) == 0 {
		return true, d.blank(n)
	}
	step := path[0]
	if n.kind == Opaque && n.shape.symbols == nil {
		return false, errOpaque
	}
	d.noteMissed(n, step)
	for i, position := n.first, 0; i != 0; i, position = d.nodes[i].next, position+1 {
		child := &d.nodes[i]
		named := n.kind == Object && step.Index == ByName && string(child.name) == step.Name
		if !named && step.Index != Every && (n.kind != List || step.Index != position) || child.hidden && len(path) > 1 {
			continue
		}
		below, err := d.redactBelow(child, path[1:])
		if err != nil {
			return false, err
		}
		found = found || below
	}
	return found, nil
}

// Missed returns why the edits of the current value may have left a field that their paths were meant to
// reach, or nil. The other fields can still be edited.
func (d *Decoder) Missed() error { return d.missed }

func (d *Decoder) noteMissed(n *node, step Step) {
	d.missed = cmp.Or(d.missed, Value{d, n}.hides(step))
}

func (d *Decoder) blank(n *node) error {
	var with string
	switch s := n.shape; {
	case n.traits&encrypted != 0:
		return ErrEncrypted
	case s == nil && jsonBlank(n) != "":
		with = jsonBlank(n)
	case s != nil && s.noBlank != nil:
		return s.noBlank
	case s == nil || s.blankMembers:
		_, err := d.redactBelow(n, Path{{Index: Every}})
		return err
	default:
		with = s.blank
	}
	if old := d.src[n.head:n.end]; len(old) > 0 && string(old) != with {
		d.splices = append(d.splices, splice{n.head, n.end, with})
		if n.isPlainString() && strings.HasSuffix(strings.TrimSuffix(with, `"`), Redacted) {
			d.masked = append(d.masked, n)
		}
	}
	return nil
}

func (n *node) isPlainString() bool {
	return n.kind == String && n.traits == 0 && (n.shape == nil || n.shape.symbols == nil && n.shape.logical == "")
}

// maxMasked bounds the search in Value.IsMasked.
const maxMasked = 32

// OnlyMasks reports whether the marked changes do no more than replace a few strings with Redacted. Decoding the
// edited value would then give the returned tree, except for the content of the fields that are Value.IsMasked.
func (d *Decoder) OnlyMasks() (root Value, ok bool) {
	root = Value{d, &d.nodes[0]}
	mayEmbed := d.format == JSON && root.Width() == 2 && d.hasSchemaMember() // its strings can define types
	return root, !mayEmbed && d.appended == "" && len(d.masked) == len(d.splices) && len(d.masked) <= maxMasked
}

func (d *Decoder) hasSchemaMember() bool {
	_, found := Value{d, &d.nodes[0]}.Member("schema")
	return found
}

// IsMasked reports whether a marked change replaces the field with the string Redacted.
func (v Value) IsMasked() bool { return slices.Contains(v.d.masked, v.n) }

// Edited appends the value with the marked changes to dst. Without any, it returns dst and false.
func (d *Decoder) Edited(dst []byte) (_ []byte, changed bool) {
	if len(d.splices) == 0 && d.appended == "" {
		return dst, false
	}
	// The outer change comes first, and wins. A Protobuf list has the same bytes as its elements, and leaves fewer.
	slices.SortFunc(d.splices, func(a, b splice) int {
		return cmp.Or(int(a.from-b.from), int(b.end-a.end), len(a.with)-len(b.with))
	})
	e := editor{src: d.src, splices: d.splices, frames: d.frames, zigzag: d.format == Avro}
	out := append(e.appendRange(dst, 0, int32(len(d.src))), d.appended...)
	return out, !bytes.Equal(out[len(dst):], d.src)
}

// editor consumes splices and frames in the order of their positions. Any two of them are either
// disjoint or nested.
type editor struct {
	src     []byte
	splices []splice
	frames  []frame
	zigzag  bool // the encoding of length prefixes
}

func (e *editor) appendRange(dst []byte, at, end int32) []byte {
	for len(e.splices) > 0 && e.splices[0].from < end {
		s := e.splices[0]
		if s.from < at { // it lies within the previous splice
			e.splices = e.splices[1:]
			continue
		}
		for len(e.frames) > 0 && e.frames[0].end <= s.from {
			e.frames = e.frames[1:]
		}
		if len(e.frames) == 0 || e.frames[0].start > s.from {
			dst = append(append(dst, e.src[at:s.from]...), s.with...)
			at, e.splices = s.end, e.splices[1:]
			continue
		}
		f := e.frames[0]
		e.frames = e.frames[1:]
		dst, at = e.appendFrame(append(dst, e.src[at:f.head]...), f), f.end
	}
	return append(dst, e.src[at:end]...)
}

func (e *editor) appendFrame(dst []byte, f frame) []byte {
	head := len(dst)
	dst = e.appendRange(dst, f.start, f.end)
	size := uint64(len(dst) - head)
	if e.zigzag {
		size *= 2
	}
	var prefix [binary.MaxVarintLen64]byte
	return slices.Insert(dst, head, binary.AppendUvarint(prefix[:0], size)...)
}
