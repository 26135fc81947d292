package partition

import (
	"cmp"
	"context"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// DiskOnly describes the records that are on local disk and not in the bucket.
type DiskOnly struct {
	Bytes int64
	// Oldest is when the oldest of them was appended, or zero if there are none. For a segment from
	// before the last startup, it is estimated from the first timestamp or the file time.
	Oldest time.Time
}

// Add includes other in d.
func (d *DiskOnly) Add(other DiskOnly) {
	if other.Bytes > 0 && (d.Bytes == 0 || other.Oldest.Before(d.Oldest)) {
		d.Oldest = other.Oldest
	}
	d.Bytes += other.Bytes
}

// Age returns the age of the oldest record, or 0 if there is none.
func (d DiskOnly) Age(now time.Time) time.Duration {
	if d.Bytes == 0 {
		return 0
	}
	return max(0, now.Sub(d.Oldest))
}

// RemoteStorage reports whether the partition's topic has remote storage enabled.
func (o *Owner) RemoteStorage() bool { return o.deps.Cache != nil && o.config.Load().Remote }

// DiskOnly returns what the partition would lose with its disk. Unlike Lag, it includes the active
// segment and excludes records that are in the WAL. It does not wait for the loop.
func (o *Owner) DiskOnly() (d DiskOnly) {
	v, drop := o.pinned()
	defer drop()
	if v.files == nil {
		return DiskOnly{v.lag.Bytes, v.lag.Oldest}
	}
	for _, seg := range v.files.Segments() {
		if v.uploaded(max(seg.Base, v.RemoteEnd), o.id.replicated(seg.Next)) {
			continue
		}
		first := seg.FirstAppend
		if first.IsZero() || first.After(seg.Modified) {
			first = seg.Modified
		}
		d.Add(DiskOnly{seg.Size, first})
	}
	return d
}

// uploaded reports whether remote segments cover [from, end).
func (v *View) uploaded(from, end tiers.Offset) bool {
	for p := range v.index.Pieces(from, end, v.authority.whole()) {
		from = p.End
	}
	return from >= end
}

// UploadDiskOnly rolls the active segment and waits until the bucket has every record, or until an
// upload fails. It does nothing on a follower or while uploads are disabled.
func (o *Owner) UploadDiskOnly(ctx context.Context) error {
	if !o.id.Leads() || !o.View().tiered || o.DiskOnly().Bytes == 0 {
		return nil
	}
	if o.wal == nil { // the classic prefix of a sealed partition is closed already
		if err := o.Roll(ctx); err != nil {
			return err
		}
	}
	return o.CopyAll(ctx)
}

// uploadAge returns the age at which the active segment is rolled for upload, or 0 for no limit.
func (s *state) uploadAge() time.Duration {
	switch {
	case s.sealed():
		return min(cmp.Or(s.config.UploadAge, maxWALAge), maxWALAge)
	case s.tiered():
		return s.config.UploadAge
	}
	return 0
}

// expiredLogInterval limits the warnings of reportExpired for one partition.
const expiredLogInterval = 10 * time.Minute

// reportExpired reports an appended batch that the next retention pass may delete.
func (o *Owner) reportExpired(h batch.Header, now time.Time) {
	c, ms := o.config.Load(), now.UnixMilli()
	total, _ := c.Retention.limits()
	if c.LogAppendTime || total.Age < 0 || h.MaxTimestamp < 0 || ms-h.MaxTimestamp <= total.Age.Milliseconds() {
		return
	}
	if m := o.deps.Metrics; m != nil {
		m.expiredOnArrival.Add(float64(h.Count))
	}
	if last := o.expiredLogged.Load(); ms-last >= expiredLogInterval.Milliseconds() && o.expiredLogged.CompareAndSwap(last, ms) {
		o.deps.Log.Warn("produced records are already past retention and may be deleted immediately; send timestamps in milliseconds, raise retention.ms or set message.timestamp.type=LogAppendTime",
			"partition", o.place, "timestamp", time.UnixMilli(h.MaxTimestamp).UTC(), "retention", total.Age.String())
	}
}
