package partition

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/wal"
)

type (
	// DiskOnly describes the records that are on local disk and not in the bucket.
	DiskOnly = view.DiskOnly
	// Lag describes the closed segments waiting for upload. It excludes the active segment.
	Lag = view.Lag
)

// Lag returns the upload backlog without waiting for the loop.
func (o *Owner) Lag() Lag { return o.view.Load().lag }

// onLag returns the upload lag for v, reusing the last result if its inputs are unchanged. Paused
// uploads count as lag.
func (s *state) onLag(v *View) Lag {
	v.lagged = s.bucket && s.config.Remote
	if !v.lagged {
		return Lag{}
	}
	if old := s.view; old != nil && old.lagged && old.log.Files == v.log.Files && old.RemoteEnd == v.RemoteEnd && old.LogStart == v.LogStart {
		return old.lag
	}
	return view.LagOf(s.local.Segments(), max(v.RemoteEnd, v.LogStart))
}

// RemoteStorage reports whether the partition's topic has remote storage enabled.
func (o *Owner) RemoteStorage() bool { return o.deps.Cache != nil && o.config.Load().Remote }

// DiskOnly returns what the partition would lose with its disk. Unlike Lag, it includes the active
// segment and excludes records that are in the WAL. It does not wait for the loop.
func (o *Owner) DiskOnly() DiskOnly {
	v, drop := o.pinned()
	defer drop()
	if v.log.Files == nil {
		return DiskOnly{Bytes: v.lag.Bytes, Oldest: v.lag.Oldest}
	}
	end := o.id.replicated(noLimit)
	if len(v.log.Stranded(end)) > 0 {
		end = v.log.WALStart
	}
	return v.log.DiskOnly(end)
}

// activeStranded reports whether the active segment has object-first records that the bucket lacks.
func (s *state) activeStranded() bool {
	return s.sealed() && s.view != nil && len(s.view.log.Stranded(s.local.Active().Base)) > 0
}

// rescuing reports whether paused uploads must go on, because the bucket has lost object-first records that this disk
// has. Followers copy those only from the bucket, so no other disk would get them.
func (s *state) rescuing(v *view.View) bool {
	if !s.sealed() || !s.id.Leads() || !s.config.Retention.CopyPaused {
		return false
	}
	onlyOnDisk := func(d wal.Damage) bool { return d.End <= v.LocalLogEnd && !v.Uploaded(max(d.From, v.LogStart), d.End) }
	return len(v.Stranded(s.id.Seal.Offset)) > 0 || slices.ContainsFunc(s.wal.log.Damage(), onlyOnDisk)
}

// rollDiskOnly closes the active segment, unless the WAL protects it.
func (s *state) rollDiskOnly() error {
	if s.sealed() && !s.activeStranded() {
		return nil
	}
	return s.onRoll()
}

// UploadDiskOnly rolls the active segment and waits until the bucket has every record, or until an
// upload fails. If a transaction is open, it fails after uploading the records below the last stable
// offset. It does nothing on a follower, or while uploads are disabled and no rescue is due.
func (o *Owner) UploadDiskOnly(ctx context.Context) error {
	v := o.View()
	if !o.id.Leads() || !v.log.Tiered && !v.rescuing || o.DiskOnly().Bytes == 0 {
		return nil
	}
	if err := o.try(ctx, "roll", (*state).rollDiskOnly); err != nil {
		return err
	}
	err := o.copyAll(ctx, o.wal == nil)
	if v.rescuing && o.DiskOnly().Bytes == 0 && o.View().Err == nil { // the pause holds back the later segments
		return nil
	}
	return err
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
	o.metrics.ExpiredOnArrival.Add(float64(h.Count))
	if last := o.expiredLogged.Load(); ms-last >= expiredLogInterval.Milliseconds() && o.expiredLogged.CompareAndSwap(last, ms) {
		o.deps.Log.Warn("produced records are already past retention and may be deleted immediately; send timestamps in milliseconds, raise retention.ms or set message.timestamp.type=LogAppendTime",
			"partition", o.place, "timestamp", time.UnixMilli(h.MaxTimestamp).UTC(), "retention", total.Age.String())
	}
}
