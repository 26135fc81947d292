package partition

import (
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
)

// Lag describes the closed segments waiting for upload. It excludes the active segment.
type Lag struct {
	Bytes    int64
	Segments int
	Oldest   time.Time // last write to the oldest segment; zero if there is none
}

// Lag returns the upload backlog without waiting for the loop.
func (o *Owner) Lag() Lag { return o.view.Load().lag }

// onLag returns the upload lag for v, reusing the last result if its inputs are unchanged. Paused
// uploads count as lag.
func (s *state) onLag(v *View) Lag {
	v.lagged = s.bucket && s.config.Remote
	if !v.lagged {
		return Lag{}
	}
	if old := s.view; old != nil && old.lagged && old.files == v.files && old.RemoteEnd == v.RemoteEnd && old.LogStart == v.LogStart {
		return old.lag
	}
	return lagOf(s.local.Segments(), max(v.RemoteEnd, v.LogStart))
}

// lagOf summarizes the closed segments that end above at.
func lagOf(segs []local.Segment, at tiers.Offset) (l Lag) {
	for _, seg := range segs {
		if seg.Next <= at || seg.Active {
			continue
		}
		if l.Segments++; l.Segments == 1 {
			l.Oldest = seg.Modified
		}
		l.Bytes += seg.Size
	}
	return l
}
