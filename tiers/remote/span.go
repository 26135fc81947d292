package remote

import (
	"fmt"
	"iter"
	"strings"
)

// Span returns the bytes [off, end) that r selects in an object of the given size. As in S3, the
// end is clamped, and a start at or beyond the size is ErrRange. Reading all of an empty object is
// valid.
func (r Range) Span(size int64) (off, end int64, err error) {
	if r.Off < 0 || r.Len < 0 || r.Off >= size && (r.Off > 0 || r.Len > 0) {
		return 0, 0, fmt.Errorf("%w: requested %d bytes at position %d of an object of %d bytes", ErrRange, r.Len, r.Off, size)
	}
	if r.Len == 0 || r.Len > size-r.Off {
		return r.Off, size, nil
	}
	return r.Off, r.Off + r.Len, nil
}

// ReadAtSpan is Span for ReadAt with a buffer of n bytes. It returns the range [from, to) and
// whether the read is short (io.EOF). An empty read always succeeds; other reads at or beyond the
// end return ErrRange.
func ReadAtSpan(n int, off, size int64) (from, to int64, short bool, err error) {
	if n == 0 && off >= 0 {
		return off, off, false, nil
	}
	from, to, err = Range{Off: off, Len: int64(n)}.Span(size)
	return from, to, to-from < int64(n), err
}

// Check returns ErrPrecondition if c does not hold for an object in the given state. That includes
// an ETag condition on a missing object, for which stores return either 404 or 412.
func (c Cond) Check(exists bool, etag string) error {
	switch {
	case c.Absent && exists:
		return fmt.Errorf("%w: object already exists", ErrPrecondition)
	case c.ETag != "" && !exists:
		return fmt.Errorf("%w: object does not exist", ErrPrecondition)
	case c.ETag != "" && c.ETag != etag:
		return fmt.Errorf("%w: object has ETag %s, expected %s", ErrPrecondition, etag, c.ETag)
	}
	return nil
}

// Select filters a sorted sequence of objects by o and groups them into common prefixes. As in S3,
// a prefix is included if one of its keys sorts after StartAfter.
func Select(all iter.Seq[Object], o ListOptions) iter.Seq[Object] {
	return func(yield func(Object) bool) {
		last := ""
		for obj := range all {
			rest, ok := strings.CutPrefix(obj.Key, o.Prefix)
			if !ok || obj.Key <= o.StartAfter {
				continue
			}
			if o.Delimiter != "" {
				if head, _, found := strings.Cut(rest, o.Delimiter); found {
					obj = Object{Key: o.Prefix + head + o.Delimiter, IsPrefix: true}
				}
			}
			if obj.IsPrefix && obj.Key == last {
				continue
			}
			last = obj.Key
			if !yield(obj) {
				return
			}
		}
	}
}
