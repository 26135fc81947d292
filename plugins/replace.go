package plugins

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
)

// DataSet is a set of keys in which a policy can look up byte strings.
type DataSet interface {
	Contains(key []byte) bool
}

// MaxDataSetValue is the maximum size of a value in a data set, in bytes.
const MaxDataSetValue = 255

// ValuedDataSet is a DataSet with a short text for each key.
type ValuedDataSet interface {
	DataSet
	// Lookup returns the value of a key. The caller must not change it.
	Lookup(key []byte) (value []byte, found bool)
}

// With returns the record after a replacement, which may be nil.
func (r Record) With(p *Replacement) Record {
	if p != nil && p.Value != nil {
		r.Value = p.Value
	}
	if p != nil && p.SetHeaders {
		r.Headers = p.Headers
	}
	return r
}

// Change returns the parts of a replacement that differ from the record, or nil if none does.
//
// A policy cannot distinguish a null header value from an empty one, so an empty value stays null
// where the record has a null one under the same key.
func (r Record) Change(p Replacement) *Replacement {
	if r.Value != nil && bytes.Equal(p.Value, r.Value) {
		p.Value = nil
	}
	if !p.SetHeaders || sameHeaders(p.Headers, r.Headers) {
		p.SetHeaders, p.Headers = false, nil
	}
	if p.Value == nil && !p.SetHeaders {
		return nil
	}
	null := map[string]bool{}
	for _, h := range r.Headers {
		if h.Value == nil {
			null[h.Key] = true
		}
	}
	p.Headers = slices.Clone(p.Headers)
	for i, h := range p.Headers {
		if len(h.Value) == 0 && null[h.Key] {
			p.Headers[i].Value = nil
		}
	}
	return &p
}

func sameHeaders(a, b []Header) bool {
	return slices.EqualFunc(a, b, func(a, b Header) bool { return a.Key == b.Key && bytes.Equal(a.Value, b.Value) })
}

// Equal reports whether two verdicts have the same effect and reason.
func (v Verdict) Equal(other Verdict) bool {
	a, b := v.Replace, other.Replace
	if v.Drop != other.Drop || v.Reason != other.Reason || a == nil || b == nil {
		return v == other
	}
	// Equal edits give equal values, whether or not they are applied yet.
	sameValue := len(a.Edits) > 0 || (a.Value == nil) == (b.Value == nil) && bytes.Equal(a.Value, b.Value)
	return sameValue && sameEdits(a.Edits, b.Edits) && a.SetHeaders == b.SetHeaders && sameHeaders(a.Headers, b.Headers)
}

// contentSize returns the size of the value and the headers, with their lengths as the ABI encodes them.
func (r Record) contentSize() int {
	const headerLengths = 6
	n := len(r.Value)
	for _, h := range r.Headers {
		n += headerLengths + len(h.Key) + len(h.Value)
	}
	return n
}

// CheckGrowth fails if a value and headers of the given total size are too large to replace the record's.
func (r Record) CheckGrowth(size int) error {
	const allowance = 256 // lets a small record gain a header or a placeholder
	if was := r.contentSize(); size > 2*was+allowance {
		return fmt.Errorf("the replacement has %d bytes, but a value and headers of %d bytes may grow to at most "+
			"twice their size plus %d bytes", size, was, allowance)
	}
	return nil
}

func (m Manifest) checkReplacement(r *Record, p *Replacement) error {
	cutKey := func(h Header) bool { return len(h.Key) > math.MaxUint16 }
	switch {
	case !m.Asks(MayReplace):
		return fmt.Errorf("replacing a record requires the capability %q in the policy's manifest", MayReplace)
	case p.Value != nil && len(p.Edits) > 0:
		return errors.New("the policy both replaced a value and edited its fields; do only one")
	case p.Value != nil && r.Value == nil:
		return errors.New("the policy replaced a null value; skip tombstones")
	case p.Value != nil && len(r.Value) > int(m.Needs.ValuePrefix):
		return fmt.Errorf("the policy replaced a value of %d bytes, of which it saw %d; "+
			"skip truncated values, or raise needs.value_prefix", len(r.Value), m.Needs.ValuePrefix)
	case p.SetHeaders && !m.Needs.Headers:
		return fmt.Errorf("replacing headers requires %s in the policy's manifest", m.missingForHeaders())
	case p.SetHeaders && slices.ContainsFunc(r.Headers, cutKey):
		return errors.New("the policy replaced headers that it saw only in part, because a key exceeds 65,535 bytes")
	}
	return r.CheckGrowth(r.With(p).contentSize())
}
