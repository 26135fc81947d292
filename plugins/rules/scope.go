package rules

import (
	"errors"
	"math"
	"strconv"
	"time"

	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
	"cel.dev/cel-go/interpreter"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
)

// maxSteps limits the work of one evaluation and the memory that it allocates: a step visits a field
// or copies eight bytes.
const maxSteps = 2_000_000

// scope gives conditions the current record.
type scope struct {
	dataSet plugins.DataSet
	record  *plugins.Record
	value   field.Value // set if the condition uses it
	now     int64
	steps   int

	origins   origins
	undecided error  // why a field of the record could not be compared
	until     int64  // evaluations lower it to the time at which their result can change
	group     []byte // see findGroup

	shortestAge time.Duration // the lowest age limit that an evaluation has met, or 0
}

// outcome is the result of a condition.
type outcome uint8

const (
	noMatch outcome = iota
	match
	skipped // it needed a missing field, or met the wrong type
	tooCostly
)

// compute returns the value of an expression, if the outcome is match.
func (s *scope) compute(c *condition) (ref.Val, outcome) {
	s.steps = 0
	c.evaluations++
	clear(s.origins)
	if c.unpredictable {
		s.until = s.now
	}
	result, _, err := c.program.Eval(s)
	if _, cancelled := errors.AsType[interpreter.EvalCancelledError](err); cancelled || s.steps > maxSteps {
		c.tooCostly++
		return nil, tooCostly
	}
	if err != nil {
		return nil, skipped
	}
	return result, match
}

func (s *scope) evaluate(c *condition) outcome {
	result, computed := s.compute(c)
	if computed == tooCostly {
		return tooCostly
	}
	switch matches, ok := result.(types.Bool); {
	case computed == skipped || !ok:
		return skipped
	case bool(matches):
		return match
	}
	return noMatch
}

// spend counts steps, and reports whether the evaluation may continue.
func (s *scope) spend(steps int) bool {
	s.steps += steps
	return s.steps <= maxSteps
}

// unusable is the result of an operation that makes a condition skip the record. CEL writes to errors,
// so they cannot be shared.
func unusable() ref.Val { return types.WrapErr(errUnusable) }

var errUnusable = errors.New("a field is missing or has the wrong type")

// Parent implements interpreter.Activation.
func (*scope) Parent() interpreter.Activation { return nil }

// ResolveName implements interpreter.Activation.
func (s *scope) ResolveName(name string) (any, bool) {
	const maxMillis = math.MaxInt64 / int64(time.Millisecond)
	r := s.record
	hasTime := r.Timestamp >= 0 && r.Timestamp <= maxMillis
	switch {
	case name == valueVariable:
		return s.convert(s.value), true
	case name == keyVariable && r.Key != nil && s.spend(len(r.Key)/8):
		return types.String(r.Key), true
	case name == headersVariable:
		return s.headers(), true
	case name == timestampVariable && hasTime:
		return types.Timestamp{Time: time.UnixMilli(r.Timestamp).UTC()}, true
	case name == ageVariable && hasTime:
		return types.Duration{Duration: time.Duration(s.now-r.Timestamp) * time.Millisecond}, true
	}
	return nil, false
}

// headers returns the last value of each header. A null value is empty, as it is for modules.
func (s *scope) headers() ref.Val {
	all := make(map[string]ref.Val, len(s.record.Headers))
	for _, h := range s.record.Headers {
		if !s.spend(1 + (len(h.Key)+len(h.Value))/8) {
			return unusable()
		}
		all[h.Key] = types.String(h.Value)
	}
	return &object{scope: s, members: all}
}

// keyOf takes a string or bytes as they are, and an integer by its decimal form.
func keyOf(v ref.Val) (key []byte, ok bool) {
	switch v := v.(type) {
	case types.String:
		return []byte(v), true
	case types.Bytes:
		return v, true
	case types.Int:
		return strconv.AppendInt(nil, int64(v), 10), true
	case types.Uint:
		return strconv.AppendUint(nil, uint64(v), 10), true
	}
	return nil, false
}

func (s *scope) listed(v ref.Val) ref.Val {
	if key, ok := s.identifier(v); ok {
		return types.Bool(s.dataSet.Contains(key))
	}
	return unusable()
}

// lookup treats a missing key as a missing field, so that it never matches as an empty value would.
func (s *scope) lookup(v ref.Val) ref.Val {
	key, ok := s.identifier(v)
	if set, hasValues := s.dataSet.(plugins.ValuedDataSet); ok && hasValues {
		if value, found := set.Lookup(key); found {
			return types.String(value)
		}
	}
	return unusable()
}

func isNumber(v ref.Val) bool {
	t := v.Type()
	return t == types.IntType || t == types.UintType || t == types.DoubleType
}

// equal compares two numbers, or two values of one type.
func (s *scope) equal(a, b ref.Val) ref.Val {
	if !s.spend(1+min(lengthOf(a), lengthOf(b))/scanBytes) || types.IsError(a) || types.IsError(b) {
		return unusable()
	}
	if a.Type().TypeName() != b.Type().TypeName() && (!isNumber(a) || !isNumber(b)) {
		return unusable()
	}
	left, isContainer := a.(container)
	if !isContainer {
		return a.Equal(b)
	}
	right, ok := b.(container)
	if !ok {
		return unusable()
	}
	if left.Size() != right.Size() {
		return types.False
	}
	_, isMap := a.(traits.Mapper)
	for i, at := left.Iterator(), types.Int(0); i.HasNext() == types.True; at++ {
		index := i.Next()
		if !isMap {
			index = at
		}
		if same := s.equal(left.Get(index), right.Get(index)); same != types.True {
			return same
		}
	}
	return types.True
}

// container is a list or a map.
type container interface {
	traits.Sizer
	traits.Iterable
	traits.Indexer
}

func (s *scope) unequal(a, b ref.Val) ref.Val {
	if same, ok := s.equal(a, b).(types.Bool); ok {
		return !same
	}
	return unusable()
}

// among reports whether v is an element of a list or a key of a map. It is false only if v can be
// compared with all of them.
func (s *scope) among(v, in ref.Val) ref.Val {
	if o, isObject := in.(*object); isObject {
		return o.Contains(v)
	}
	all, ok := in.(container)
	if !ok {
		return unusable()
	}
	var result ref.Val = types.False
	for i := all.Iterator(); i.HasNext() == types.True && s.steps <= maxSteps; {
		next := i.Next()
		switch same := s.equal(v, next); {
		case same == types.True:
			return same
		case same != types.False && next != types.NullValue:
			result = same
		}
	}
	return result
}
