package field

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"strconv"

	"github.com/strandline-io/strandline/plugins"
)

var (
	errContainer = errors.New("the field is a list or an object; extend the path, for example with [*]")
	errEmbedded  = errors.New("the path leads into a string that holds JSON")
	errNoID      = errors.New("the field is neither a string nor an integer")
	errSpelling  = errors.New("the field is a decimal or a UUID, and the list does not record whether it is text; " +
		"raise the format level to 4 and submit the list again")
)

// Spelling is how the entries of a list were written.
type Spelling uint8

// The spellings.
const (
	Unrecorded Spelling = iota // the list was stored below format level 4
	AsText
	AsBytes // in hex or base64
)

// Listing is a list of identifiers.
type Listing struct {
	Spelling Spelling
	Has      func([]byte) bool
}

// ListingOf returns the listing of a data set, which has the method IsText if it can record its spelling.
func ListingOf(set plugins.DataSet) Listing {
	list := Listing{Unrecorded, set.Contains}
	if spelled, ok := set.(interface{ IsText() (text, recorded bool) }); ok {
		switch text, recorded := spelled.IsText(); {
		case text:
			list.Spelling = AsText
		case recorded:
			list.Spelling = AsBytes
		}
	}
	return list
}

// Identifier returns the text by which the list would name a field that is not null. A list of text has a
// decimal's number and a UUID's text, and any other has their bytes. If the spelling is unrecorded and
// would decide the match, Identifier fails: the bytes of the decimal 13362 spell "42".
func (l Listing) Identifier(v Value) ([]byte, error) {
	stored, err := v.stored()
	if !v.IsLogical() || v.IsEncrypted() || l.Spelling == AsBytes || l.Spelling == Unrecorded && err != nil {
		return stored, err
	}
	text, short, err := v.written()
	if err != nil {
		return nil, err
	}
	if len(short) < len(text) && !l.Has(text) {
		text = short
	}
	if l.Spelling == AsText {
		return text, nil
	}
	byText, byBytes := l.Has(text), l.Has(stored)
	if byText && !byBytes || byBytes && !byText && v.isDecimal() && IsNumeral(stored) {
		return nil, errSpelling
	}
	return stored, nil
}

// IsNumeral reports whether text consists of digits, with an optional minus sign and fraction.
func IsNumeral(text []byte) bool {
	text = bytes.TrimPrefix(text, []byte("-"))
	end := scanDigits(text, 0)
	if end != invalid && byteAt(text, end) == '.' {
		end = scanDigits(text, end+1)
	}
	return end == len(text)
}

// Each calls visit for each field at a path below v. It covers all members of a repeated name, and skips
// nulls. After a failure it visits the rest, and returns the first error.
func (v Value) Each(path Path, visit func(Value) error) (failed error) {
	if v.n.kind == Null {
		return nil
	}
	if len(path) == 0 {
		return visit(v)
	}
	if v.n.kind == Opaque && v.n.shape.symbols == nil {
		return errOpaque
	}
	step, position, found := path[0], 0, false
	if err := v.hides(step); err != nil {
		return err
	}
	descend := func(child Value) {
		found, failed = true, cmp.Or(failed, child.Each(path[1:], visit))
	}
	for i := v.n.first; i != 0; i = v.d.nodes[i].next {
		child := &v.d.nodes[i]
		if child.hidden {
			continue
		}
		named := v.n.kind == Object && step.Index == ByName && string(child.name) == step.Name
		if named || step.Index == Every || v.n.kind == List && step.Index == position {
			descend(Value{v.d, child})
		}
		position++
	}
	if !found && v.n.kind == Object && step.Index == ByName {
		if implicit, ok := v.Member(step.Name); ok {
			descend(implicit)
		}
	}
	return failed
}

func looksLikeJSON(text []byte) bool {
	text = bytes.TrimSpace(text)
	return len(text) > 2 && (text[0] == '{' || text[0] == '[') && json.Valid(text)
}

// hides fails if v could hold the field that a step names, where the step does not reach it.
func (v Value) hides(step Step) error {
	switch {
	case v.n.kind == List && step.Index == ByName && v.Width() > 0:
		return errContainer
	case v.n.kind == String && looksLikeJSON(v.Bytes()):
		return errEmbedded
	}
	return nil
}

// stored returns a string or bytes as they are, and an integer in its decimal form.
func (v Value) stored() ([]byte, error) {
	switch v.n.kind {
	case String, Bytes:
		if v.IsEncrypted() {
			return nil, ErrEncrypted
		}
		return v.Bytes(), nil
	case List, Object:
		return nil, errContainer
	case Number:
		return v.integer()
	default:
		return nil, errNoID
	}
}

func (v Value) integer() ([]byte, error) {
	if v.n.shape == nil { // JSON has the decimal form already, for an integer of any size
		text := v.d.src[v.n.start:v.n.end]
		if bytes.ContainsAny(text, ".eE") {
			return nil, errNoID
		}
		return text, nil
	}
	switch n := v.Number().(type) {
	case int64:
		return strconv.AppendInt(nil, n, 10), nil
	case uint64:
		return strconv.AppendUint(nil, n, 10), nil
	}
	return nil, errNoID
}
