package remote

import (
	"context"
	"errors"

	"github.com/strandline-io/strandline/tiers"
)

// Fail wraps a bucket error with its operation and key. It returns err unchanged if it is nil or
// already names the key.
func Fail(op, key string, err error) error {
	if err == nil {
		return nil
	}
	if named, ok := err.(*tiers.Error); ok && named.Place == key && key != "" { //nolint:errorlint // a wrapped Error may have another kind
		return err
	}
	return &tiers.Error{Op: op, Place: key, Kind: kindOf(err), Err: err}
}

// kindOf maps a bucket error to a tiers.Kind. The first match wins.
func kindOf(err error) tiers.Kind {
	for _, k := range []struct {
		err  error
		kind tiers.Kind
	}{
		{context.Canceled, tiers.Other},
		{context.DeadlineExceeded, tiers.TimedOut},
		{ErrPrecondition, tiers.Conflict},
		{ErrChecksum, tiers.CorruptMessage},
		{ErrBadKey, tiers.InvalidRequest},
		{ErrUnavailable, tiers.RemoteUnavailable},
		{ErrThrottled, tiers.RemoteUnavailable},
		{ErrConflict, tiers.RemoteUnavailable},
		{ErrUnknownOutcome, tiers.RemoteUnavailable},
		{ErrDenied, tiers.RemoteUnavailable},
		{ErrFull, tiers.RemoteUnavailable},
		{ErrNoBucket, tiers.RemoteUnavailable},
	} {
		if errors.Is(err, k.err) {
			return k.kind
		}
	}
	return tiers.Other
}

// Brief returns err with a message that has only its cause, without the enclosing operations and their keys.
func Brief(err error) error { return brief{err} }

type brief struct{ err error }

func (b brief) Unwrap() error { return b.err }

func (b brief) Error() string {
	cause := b.err
	for {
		inner, ok := errors.AsType[*tiers.Error](cause)
		if !ok || inner.Err == nil {
			return cause.Error()
		}
		cause = inner.Err
	}
}
