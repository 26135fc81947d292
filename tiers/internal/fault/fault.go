// Package fault classifies the errors of the bucket for the packages below tiers/internal.
package fault

import (
	"cmp"
	"context"
	"errors"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Interrupted reports whether a call ended because its context did.
func Interrupted(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}

// ReadKind maps the error of a read from the bucket to the kind that clients see.
func ReadKind(err error) tiers.Kind {
	switch {
	case Interrupted(err):
		return tiers.RemoteUnavailable // the download timed out and can be retried
	case errors.Is(err, remote.ErrNotFound):
		return tiers.StorageFailed // a row names an object that is gone
	case errors.Is(err, remote.ErrChecksum):
		// Some consumers treat CorruptMessage as fatal, but the next download may be intact.
		return tiers.StorageFailed
	}
	return cmp.Or(tiers.KindOf(err), tiers.RemoteUnavailable)
}

// WriteKind maps a bucket or database error to the kind reported for an upload.
func WriteKind(err error) tiers.Kind {
	return cmp.Or(tiers.KindOf(err), tiers.RemoteUnavailable)
}

// InObject reports whether err concerns an object, as opposed to an outage or a timeout.
func InObject(err error) bool {
	for _, transient := range []error{
		remote.ErrUnavailable, remote.ErrThrottled, remote.ErrFull, context.Canceled, context.DeadlineExceeded,
	} {
		if errors.Is(err, transient) {
			return false
		}
	}
	return err != nil && tiers.KindOf(err) != tiers.Closed
}
