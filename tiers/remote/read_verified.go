package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/strandline-io/strandline/tiers"
)

// verifiedReadAttempts limits the downloads of ReadSound.
const verifiedReadAttempts = 3

// ReadSound reads an object of up to limit bytes and passes it to decode. It downloads the object
// again if decoding fails, so that corruption in transit is not mistaken for corruption at rest.
//
// damage is set if the object is missing, too large, or invalid in two identical reads. err reports
// other failures, and is ErrUnavailable if no two consecutive reads agree.
func ReadSound(ctx context.Context, b Bucket, key string, limit int64, decode func(raw []byte) error) (o Object, damage, err error) {
	var last []byte
	var lastFault error
	agrees := false // whether a second read equal to last proves that the stored object is corrupt
	for range verifiedReadAttempts {
		o, raw, fault := readWhole(ctx, b, key, limit)
		if fault != nil && !isObjectError(fault) {
			return o, nil, fault
		}
		if fault == nil {
			if fault = decode(raw); fault == nil {
				return o, nil, nil
			}
			if tiers.KindOf(fault) == tiers.UnsupportedVersion { // skipping it would restore an older state
				return o, nil, tiers.E(tiers.Other, "read", key, "%w", fault)
			}
		}
		whole := !errors.Is(fault, errCutOff)
		if errors.Is(fault, ErrNotFound) || errors.Is(fault, errTooLarge) || agrees && whole && bytes.Equal(raw, last) {
			return o, fault, nil
		}
		last, lastFault, agrees = raw, fault, whole
	}
	return Object{}, nil, Fail("read object", key, fmt.Errorf("%w: repeated reads returned different data; last error: %w", ErrUnavailable, lastFault))
}

// isObjectError reports whether an error may be caused by the object rather than by the store.
func isObjectError(err error) bool {
	for _, kind := range []error{ErrNotFound, ErrChecksum, ErrRange, errTooLarge, errCutOff} {
		if errors.Is(err, kind) {
			return true
		}
	}
	return false
}

var (
	errTooLarge = errors.New("the object is too large")
	// errCutOff reports a body that ended early without an error, as happens with some proxies. It
	// never proves that the stored object is corrupt.
	errCutOff = errors.New("response body is truncated")
)

func readWhole(ctx context.Context, b Bucket, key string, limit int64) (o Object, raw []byte, err error) {
	rc, o, err := b.Get(ctx, key, Range{})
	if err != nil {
		return o, nil, err
	}
	defer func() { err = errors.Join(err, rc.Close()) }()
	if o.Size > limit {
		return o, nil, fmt.Errorf("%w: it has %d bytes, more than the limit of %d", errTooLarge, o.Size, limit)
	}
	raw, err = io.ReadAll(io.LimitReader(rc, limit+1))
	switch n := int64(len(raw)); {
	case err != nil:
	case n > limit:
		err = fmt.Errorf("%w: more than %d bytes", errTooLarge, limit)
	case n < o.Size:
		err = fmt.Errorf("%w: received %d of %d bytes", errCutOff, n, o.Size)
	}
	return o, raw, err
}
