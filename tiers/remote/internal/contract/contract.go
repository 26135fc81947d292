// Package contract has the checks that every driver applies before it does anything. A request that
// passes a test with the memory or directory bucket is therefore one that an object store accepts.
package contract

import (
	"fmt"
	"io"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// CheckPut rejects a Put with an illegal key, contradictory conditions or an oversized body.
func CheckPut(key string, size int64, c remote.Cond) error {
	const op = "put"
	if err := remote.CheckKey(key); err != nil {
		return remote.Fail(op, key, err)
	}
	switch {
	case c.Absent && c.ETag != "":
		return tiers.E(tiers.InvalidRequest, op, key,
			"a write cannot require both that the object is absent and that it has ETag %s", c.ETag)
	case size < 0:
		return tiers.E(tiers.InvalidRequest, op, key, "the size %d is negative", size)
	case size > remote.MaxObject:
		return tiers.E(tiers.MessageTooLarge, op, key,
			"write of %d bytes exceeds the limit of %d bytes", size, int64(remote.MaxObject))
	case size > remote.MaxConditional && c != remote.Cond{}:
		return tiers.E(tiers.MessageTooLarge, op, key,
			"conditional write of %d bytes exceeds the limit of %d bytes", size, remote.MaxConditional)
	}
	return nil
}

// CheckDelete rejects a whole Delete if one of its keys is illegal.
func CheckDelete(keys []string) error {
	for _, key := range keys {
		if err := remote.CheckKey(key); err != nil {
			return remote.Fail("delete", key, err)
		}
	}
	return nil
}

// CheckList rejects a delimiter other than a slash, which not all stores support.
func CheckList(o remote.ListOptions) error {
	if o.Delimiter == "" || o.Delimiter == "/" {
		return nil
	}
	return remote.Fail("list", o.Prefix,
		fmt.Errorf("%w: the delimiter is %q, but only / is allowed", remote.ErrBadKey, o.Delimiter))
}

// OpenBody opens a whole body, and rejects one that cannot seek or has another length than it declares.
// The CRC of a short body may match its bytes, and versitygw 1.8 then stores them.
func OpenBody(body remote.Body) (io.ReadSeekCloser, error) {
	src, err := body.Open(0, body.Size())
	if err != nil {
		return nil, fmt.Errorf("open the data to upload: %w", err)
	}
	end, err := src.Seek(0, io.SeekEnd)
	if err == nil && end != body.Size() {
		err = fmt.Errorf("the data to upload has %d bytes, expected %d: %w", end, body.Size(), io.ErrUnexpectedEOF)
	}
	if err == nil {
		_, err = src.Seek(0, io.SeekStart)
	}
	if err != nil {
		_ = src.Close() // it was only read
		return nil, err
	}
	return src, nil
}
