package field

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"strconv"
)

var (
	errContainer = errors.New("the field is a list or an object; extend the path, for example with [*]")
	errEmbedded  = errors.New("the path leads into a string that holds JSON")
	errNoID      = errors.New("the field is neither a string nor an integer")
)

// Identifiers calls visit for each string, bytes and integer at a path below v, an integer in its decimal
// form. It covers all members of a repeated name, and skips nulls. If a field at the path has another
// type, it visits the rest and fails. The text is valid only during the call.
func (v Value) Identifiers(path Path, visit func(text []byte)) (failed error) {
	if len(path) == 0 {
		return v.identifier(visit)
	}
	if v.n.kind == Opaque && v.n.shape.symbols == nil {
		return errOpaque
	}
	step, position, found := path[0], 0, false
	// These could hold the identifier where the path does not reach it.
	switch {
	case v.n.kind == List && step.Index == ByName && v.Width() > 0:
		return errContainer
	case v.n.kind == String && looksLikeJSON(v.Bytes()):
		return errEmbedded
	}
	descend := func(child Value) {
		found, failed = true, cmp.Or(failed, child.Identifiers(path[1:], visit))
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

func (v Value) identifier(visit func([]byte)) error {
	switch v.n.kind {
	case Null:
	case String, Bytes:
		visit(v.Bytes())
	case List, Object:
		return errContainer
	case Number:
		return v.integer(visit)
	default:
		return errNoID
	}
	return nil
}

func (v Value) integer(visit func([]byte)) error {
	if v.n.shape == nil { // JSON has the decimal form already, for an integer of any size
		text := v.d.src[v.n.start:v.n.end]
		if bytes.ContainsAny(text, ".eE") {
			return errNoID
		}
		visit(text)
		return nil
	}
	switch n := v.Number().(type) {
	case int64:
		visit(strconv.AppendInt(nil, n, 10))
	case uint64:
		visit(strconv.AppendUint(nil, n, 10))
	default:
		return errNoID
	}
	return nil
}
