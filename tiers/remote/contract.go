package remote

import (
	"fmt"

	"github.com/strandline-io/strandline/tiers"
)

// Every driver applies these checks before it does anything. A request that passes a test with the
// memory or directory bucket is therefore one that an object store accepts too.

// Size limits of a Put, in bytes.
const (
	// MaxConditional limits the body of a conditional Put. A store that rejects one closes the
	// connection with the body unread; above this size, a connection reset hides the error response.
	MaxConditional = 256 << 10
	// MaxObject is the largest object that all supported stores accept.
	MaxObject = 5 << 40
)

// CheckPut rejects a Put with an illegal key, contradictory conditions or an oversized body.
func CheckPut(key string, size int64, c Cond) error {
	const op = "put"
	if err := CheckKey(key); err != nil {
		return Fail(op, key, err)
	}
	switch {
	case c.Absent && c.ETag != "":
		return tiers.E(tiers.InvalidRequest, op, key,
			"a write cannot require both that the object is absent and that it has ETag %s", c.ETag)
	case size < 0:
		return tiers.E(tiers.InvalidRequest, op, key, "the size %d is negative", size)
	case size > MaxObject:
		return tiers.E(tiers.MessageTooLarge, op, key,
			"write of %d bytes exceeds the limit of %d bytes", size, int64(MaxObject))
	case size > MaxConditional && c != Cond{}:
		return tiers.E(tiers.MessageTooLarge, op, key,
			"conditional write of %d bytes exceeds the limit of %d bytes", size, MaxConditional)
	}
	return nil
}

// CheckDelete rejects a whole Delete if one of its keys is illegal.
func CheckDelete(keys []string) error {
	for _, key := range keys {
		if err := CheckKey(key); err != nil {
			return Fail("delete", key, err)
		}
	}
	return nil
}

// CheckList rejects a delimiter other than a slash, which not all stores support.
func CheckList(o ListOptions) error {
	if o.Delimiter == "" || o.Delimiter == "/" {
		return nil
	}
	return Fail("list", o.Prefix, fmt.Errorf("%w: the delimiter is %q, but only / is allowed", ErrBadKey, o.Delimiter))
}
