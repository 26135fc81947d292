package builtin

import (
	"errors"

	"github.com/strandline-io/strandline/plugins"
)

// age returns the age of a segment's newest record in milliseconds, or -1 if it is unknown.
func age(p *plugins.Pass, s plugins.Segment) int64 {
	if s.MaxTimestamp < 0 || s.MaxTimestamp > p.Now {
		return -1
	}
	return p.Now - s.MaxTimestamp
}

// expired applies Kafka's time and size retention from the oldest segment on. It returns the number
// of decisions that it set.
func expired(p *plugins.Pass, ds []plugins.Decision, ms, limit int64) int {
	over := p.TotalBytes - limit
	for i, s := range p.Segments {
		old, much := ms >= 0 && age(p, s) >= ms, limit >= 0 && over >= s.Size
		if s.Has(plugins.Active) || !old && !much {
			return i
		}
		over -= s.Size
		ds[i] = plugins.Decision{Action: plugins.Expire, Reason: tooOld}
		if !old {
			ds[i].Reason = tooMuch
		}
	}
	return len(ds)
}

// copied reports whether a segment is uploaded, and proposes the upload of a closed one that is
// not.
func copied(s plugins.Segment, d *plugins.Decision) bool {
	if s.Has(plugins.InBucket) {
		return true
	}
	if s.Has(plugins.Sealed) && !s.Has(plugins.Uploading) {
		*d = plugins.Decision{Action: plugins.Offload, Tier: plugins.Remote, Reason: notCopied}
	}
	return false
}

// timeSize is Kafka's retention, with the topic's own settings.
type timeSize struct{}

func (timeSize) valid() error { return nil }

func (timeSize) decide(p *plugins.Pass) []plugins.Decision {
	ds := make([]plugins.Decision, len(p.Segments))
	for i := expired(p, ds, p.RetentionMs, p.RetentionBytes); i < len(ds); i++ {
		copied(p.Segments[i], &ds[i])
	}
	return ds
}

// localFirst keeps a configured number of bytes on disk, or half as many under disk pressure.
type localFirst struct {
	bytes int64
}

func (l localFirst) valid() error {
	if l.bytes < 0 {
		return errors.New("bytes is negative")
	}
	return nil
}

func (l localFirst) decide(p *plugins.Pass) []plugins.Decision {
	ds := make([]plugins.Decision, len(p.Segments))
	budget := l.bytes
	if p.Flags&plugins.PassPressure != 0 {
		budget /= 2
	}
	over := p.LocalBytes - budget
	first := expired(p, ds, p.RetentionMs, p.RetentionBytes)
	for _, s := range p.Segments[:first] {
		if s.Has(plugins.OnDisk) {
			over -= s.Size
		}
	}
	for i := first; i < len(ds); i++ {
		s := p.Segments[i]
		if !copied(s, &ds[i]) {
			over = 0 // this segment and all later ones stay
		} else if s.Has(plugins.OnDisk) && over > 0 {
			ds[i] = plugins.Decision{Action: plugins.DropLocal, Reason: overLocalLimit}
			over -= s.Size
		}
	}
	return ds
}

// keepWhileUnread keeps a segment on disk only until the protected groups have read it.
type keepWhileUnread struct{}

func (keepWhileUnread) valid() error { return nil }

func (keepWhileUnread) decide(p *plugins.Pass) []plugins.Decision {
	ds := make([]plugins.Decision, len(p.Segments))
	for i := expired(p, ds, p.RetentionMs, p.RetentionBytes); i < len(ds); i++ {
		s := p.Segments[i]
		switch {
		case !copied(s, &ds[i]) || !s.Has(plugins.OnDisk):
		case s.End > p.Protected:
			ds[i] = plugins.Decision{Action: plugins.PinLocal, Reason: unread}
		default:
			ds[i] = plugins.Decision{Action: plugins.DropLocal, Reason: notNeeded}
		}
	}
	return ds
}

// tieredAge decides by the age of a segment's newest record.
type tieredAge struct {
	offload, drop int64 // milliseconds
	expire        int64 // milliseconds; negative: never
}

func (a tieredAge) valid() error {
	if a.offload < 0 || a.drop < a.offload || a.expire >= 0 && a.expire < a.drop {
		return errors.New("want 0 <= offload_ms <= drop_local_ms <= expire_ms, or expire_ms -1")
	}
	return nil
}

func (a tieredAge) decide(p *plugins.Pass) []plugins.Decision {
	ds := make([]plugins.Decision, len(p.Segments))
	for i := expired(p, ds, a.expire, -1); i < len(ds); i++ {
		s := p.Segments[i]
		if old := age(p, s); old < a.offload || !copied(s, &ds[i]) {
			continue
		} else if s.Has(plugins.OnDisk) && old >= a.drop {
			ds[i] = plugins.Decision{Action: plugins.DropLocal, Reason: notNeeded}
		}
	}
	return ds
}
