package partition

import (
	"errors"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/plan"
)

// uploads is the evidence from which package plan chooses the history of an opening log. It has the rows,
// and reads a metadata object only when plan asks for it.
type uploads struct {
	plan.Uploads
	// err is the failure to read a metadata object that may still exist. The choice is then invalid.
	err error
}

// maxLostMetadata limits the search for a metadata object in a bucket that has lost most of them.
const maxLostMetadata = 100

func (s *state) uploads(o opening) *uploads {
	u, lost := &uploads{Rows: s.index().All(), LogStart: s.id.LogStart}, 0
	u.Lineage = func(row tiers.RemoteSegment) tiers.Lineage {
		if u.err != nil || lost == maxLostMetadata {
			return nil
		}
		meta, err := s.tailMeta(o, row, "cannot determine which remote segments belong to the log")
		switch {
		case err == nil:
			return meta.Lineage
		case o.gone(row, err) != nil:
			lost++
		default:
			u.err = err
		}
		return nil
	}
	return u
}

// gone returns the cause if an object of row is missing or damaged. readErr is the result of reading its
// metadata object, which alone could be an outage or a garbled download.
func (o opening) gone(row tiers.RemoteSegment, readErr error) (cause error) {
	if o.deps.Cache == nil || readErr != nil && !fault.InObject(readErr) {
		return nil
	}
	o.outside(func() { cause = upload.Check(o.ctx, o.deps.Cache.Bucket(), row) })
	if !errors.Is(cause, upload.ErrGone) {
		return nil
	}
	return cause
}
