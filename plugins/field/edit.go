package field

// Set and Remove work on the children of each parent that a path selects. Unlike redactions, their
// changes may replace a whole parent, so each needs an Edited and a Decode of its own.

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/strandline-io/strandline/plugins"
)

var (
	errNoPlace  = errors.New("the value has no place for it")
	errRequired = errors.New("the schema requires it")
)

// Set marks the fields at a path for Edited, to become nil, a bool, an int64, a uint64, a float64, a
// string or a []byte. It adds an absent member to a JSON object or a Protobuf message. If it fails, the
// value must not be edited.
func (d *Decoder) Set(path Path, value any) error {
	found := slices.Contains(path, Step{Index: Every}) // such a path may select nothing
	var grown growth
	err := d.eachParent(&d.nodes[0], path, func(parent *node, last Step) error {
		found = true
		return cmp.Or(d.setIn(parent, last, value, &grown), grown.check(d))
	})
	if err == nil && !found {
		err = errNoPlace
	}
	if err != nil {
		return fmt.Errorf("%s cannot be set: %w", path, err)
	}
	return nil
}

// Remove marks the fields at a path for Edited, to be left out. A field of an Avro record becomes null
// instead. If Remove fails, the value must not be edited.
func (d *Decoder) Remove(path Path) error {
	err := d.eachParent(&d.nodes[0], path, func(parent *node, last Step) error {
		switch {
		case last.Index >= 0:
			return errors.New("the next element would take its position")
		case d.format == JSON:
			d.removeJSON(parent, last)
			return nil
		case d.format == Avro:
			return d.removeAvro(parent, last)
		}
		return d.removeProtobuf(parent, last)
	})
	if err != nil {
		return fmt.Errorf("%s cannot be removed: %w", path, err)
	}
	return nil
}

// eachParent calls visit for the fields below n that a path selects without its last step.
func (d *Decoder) eachParent(n *node, path Path, visit func(parent *node, last Step) error) error {
	d.noteMissed(n, path[0])
	switch {
	case n.kind == Opaque && n.shape.symbols == nil:
		return errOpaque
	case len(path) == 1:
		return visit(n, path[0])
	}
	for i, selected := range d.children(n, path[0]) {
		if selected && !d.nodes[i].hidden {
			if err := d.eachParent(&d.nodes[i], path[1:], visit); err != nil {
				return err
			}
		}
	}
	return nil
}

// children iterates over the indexes of all children, and whether a step selects each.
func (d *Decoder) children(parent *node, step Step) iter.Seq2[int32, bool] {
	return func(yield func(int32, bool) bool) {
		for i, position := parent.first, 0; i != 0; i, position = d.nodes[i].next, position+1 {
			named := parent.kind == Object && step.Index == ByName && string(d.nodes[i].name) == step.Name
			if !yield(i, named || step.Index == Every || parent.kind == List && step.Index == position) {
				return
			}
		}
	}
}

func (d *Decoder) replace(from, end int32, with string) {
	if string(d.src[from:end]) != with {
		d.splices = append(d.splices, splice{from, end, with})
	}
}

// growth ends a Set early. Each field that a path selects gets its own copy of the new value, so the result
// could otherwise exhaust the memory before its size is checked.
type growth struct{ splices, bytes int }

func (g *growth) check(d *Decoder) error {
	for _, s := range d.splices[g.splices:] {
		g.bytes += len(s.with) - int(s.end-s.from)
	}
	g.splices = len(d.splices)
	return plugins.Record{Value: d.src}.CheckGrowth(len(d.src) + g.bytes)
}

func (d *Decoder) setIn(parent *node, last Step, value any, grown *growth) error {
	found := last.Index == Every
	for i, selected := range d.children(parent, last) {
		if !selected {
			continue
		}
		n := &d.nodes[i]
		with, err := d.encode(parent, n, value)
		if err != nil {
			return err
		}
		found = true
		d.replace(n.head, n.end, string(with))
		if err := grown.check(d); err != nil {
			return err
		}
	}
	switch {
	case found:
		return nil
	case parent.kind != Object || last.Index != ByName:
		return errNoPlace
	case d.format == JSON:
		return d.addJSON(parent, last.Name, value)
	case d.format == Protobuf && parent.shape.record != nil:
		return d.addProtobuf(parent, last.Name, value)
	}
	return errNoPlace
}

// encode returns the bytes that give a field another value.
func (d *Decoder) encode(parent, n *node, value any) ([]byte, error) {
	switch {
	case n.traits&encrypted != 0:
		return nil, ErrEncrypted
	case d.format == JSON:
		return appendJSON(nil, value)
	case d.format == Avro:
		return appendAvro(nil, n.shape, value)
	case n.shape == parent.shape.packed:
		return appendProtobuf(nil, n.shape, value)
	case n.shape.element != nil:
		return nil, errType
	case n.head == n.end: // a map entry without a value
		return nil, errNoPlace
	}
	return appendProtobuf(d.tagOf(n), n.shape, value)
}

// tagOf returns a copy of a Protobuf field's tag.
func (d *Decoder) tagOf(n *node) []byte {
	_, _, size := protowire.ConsumeTag(d.src[n.head:n.end])
	return slices.Clone(d.src[n.head:][:size])
}

func (d *Decoder) addJSON(parent *node, name string, value any) error {
	var member []byte
	if parent.children > 0 {
		member = []byte{','}
	}
	member, err := appendJSON(append(appendQuoted(member, name), ':'), value)
	d.replace(parent.end-1, parent.end, string(member)+"}")
	return err
}

func (d *Decoder) addProtobuf(parent *node, name string, value any) error {
	r := parent.shape.record
	m := r.byName[name]
	if m == nil {
		return errNoPlace
	}
	for i := parent.first; i != 0; i = d.nodes[i].next {
		if r.byName[string(d.nodes[i].name)].slot == m.slot {
			return errors.New("another field of its oneof is set")
		}
	}
	content, err := appendProtobuf(nil, m.shape, value)
	isDefault := m.absent != nil && !slices.ContainsFunc(content, func(b byte) bool { return b != 0 })
	if err != nil || isDefault {
		return err
	}
	added := append(protowire.AppendTag(nil, m.number, m.shape.wireType()), content...)
	switch {
	case parent == &d.nodes[0]:
		d.appended = string(added)
	case parent.head == parent.end: // a map entry without a value
		return errNoPlace
	default:
		tag := d.tagOf(parent)
		old, _ := protowire.ConsumeBytes(d.src[int(parent.head)+len(tag) : parent.end])
		d.replace(parent.head, parent.end, string(protowire.AppendBytes(tag, slices.Concat(old, added))))
	}
	return nil
}

// removeJSON removes each child with the comma before it, or with the one after it if no earlier child stays.
func (d *Decoder) removeJSON(parent *node, last Step) {
	previousEnd, kept := int32(0), false
	start := int32(skipSpace(d.src, int(parent.head)+1)) // of the child, including its name
	for i, selected := range d.children(parent, last) {
		n := &d.nodes[i]
		next := n.end
		if n.next != 0 {
			next = int32(skipSpace(d.src, skipSpace(d.src, int(n.end))+len(",")))
		}
		switch {
		case !selected:
			kept = true
		case kept:
			d.replace(previousEnd, n.end, "")
		default:
			d.replace(start, next, "")
		}
		previousEnd, start = n.end, next
	}
}

func (d *Decoder) removeAvro(parent *node, last Step) error {
	var block []byte // the elements that stay in an array or a map
	count := 0
	for i, selected := range d.children(parent, last) {
		switch n := &d.nodes[i]; {
		case parent.shape.encoding != blocks && selected:
			null, err := appendAvro(nil, n.shape, nil)
			if err != nil {
				return errRequired
			}
			d.replace(n.head, n.end, string(null))
		case parent.shape.encoding == blocks && !selected:
			if parent.kind == Object {
				block = append(append(block, avroLong(len(n.name))...), n.name...)
			}
			block, count = append(block, d.src[n.head:n.end]...), count+1
		}
	}
	if parent.shape.encoding != blocks || count == int(parent.children) {
		return nil
	}
	with := string(parent.shape.appendBranch(nil))
	if count > 0 {
		with += avroLong(count) + string(block)
	}
	d.replace(parent.head, parent.end, with+avroLong(0))
	return nil
}

func (d *Decoder) removeProtobuf(parent *node, last Step) error {
	for i, selected := range d.children(parent, last) {
		switch {
		case !selected:
			continue
		case d.nodes[i].shape.required:
			return errRequired
		case parent.shape.key != nil:
			i-- // the marker of a map's entry precedes the entry's value
		}
		d.replace(d.nodes[i].head, d.nodes[i].end, "")
	}
	return nil
}
