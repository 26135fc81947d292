package upload

import (
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// Replacing ranks seg directly above old, a damaged copy of the same records.
func Replacing(seg, old tiers.RemoteSegment) tiers.RemoteSegment {
	seg.Generation = old.Generation
	if after := old.CreatedAt.Add(time.Millisecond); seg.CreatedAt.Before(after) {
		seg.CreatedAt = after
	}
	return seg
}
