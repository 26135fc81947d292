package partition

import (
	"context"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/view"
)

// ForecastPolicy predicts what the retention policy of c expires of the present records, at their present
// age. It ignores whatever only delays that: probation, the limits per pass and per hour, and the wait for
// a segment to be closed and uploaded.
func (o *Owner) ForecastPolicy(ctx context.Context, c Config) (Forecast, error) {
	const op = "evaluate policy"
	if err := o.awaitSegments(ctx); err != nil {
		return Forecast{}, err
	}
	t := o.tools()
	protected, err := t.unread(ctx, o.id, c.Retention.Groups)
	if err != nil {
		return Forecast{}, err
	}
	var pass *plugins.Pass
	var segments []SegmentInfo
	err = o.try(ctx, op, func(s *state) error {
		if err := s.checkLeader(op); err != nil {
			return err
		}
		pass = s.policyInput(c, s.now(), protected, plugins.PassDryRun)
		segments = s.onSegments(protected)
		return nil
	})
	if err != nil {
		return Forecast{}, err
	}
	closeSegments(pass, c.Remote && !c.Retention.CopyPaused)
	envelope := c.Retention.Envelope
	envelope.Percent = 100
	if !c.Remote {
		envelope.Grace = 0 // the grace period needs a remote copy
	}
	initial := *pass
	if err := t.expireAll(ctx, c.Retention.Policy, envelope, pass); err != nil {
		return Forecast{}, policyError(err, op, o.place)
	}
	out := view.Predict(segments, initial.LogStart, pass.LogStart, false)
	// The partitions expire in no fixed order, so there is no single right count for a policy that fits them into
	// one budget. Such a policy is recognized by a different result at the other extreme.
	if out.NewStart > out.LogStart && pass.Storage != nil && pass.Storage.TopicBytes > pass.TotalBytes {
		initial.Storage = storageIfAlone(&initial, pass)
		err := t.expireAll(ctx, c.Retention.Policy, envelope, &initial)
		out.Interdependent = err != nil || initial.LogStart != pass.LogStart // a failure is a different result too
	}
	return out, nil
}

// expireAll removes the segments that a policy expires from pass. A policy may expire only a few segments per
// pass, so it is invoked until it keeps the rest.
func (t tools) expireAll(ctx context.Context, policy Policy, envelope plugins.Envelope, pass *plugins.Pass) error {
	for {
		answer, err := t.invokePolicy(ctx, policy, pass, false)
		if err != nil {
			return err
		}
		allowed, _ := envelope.Clamp(pass, pass, answer.Decisions, 0)
		end := endOfLast(plugins.Expire, pass, allowed)
		if end <= pass.LogStart {
			return nil
		}
		expireBelow(pass, end)
	}
}

// storageIfAlone returns the sizes for initial if the topic's other partitions were empty. They are derived from
// final, the same pass after expireAll, because the sizes are measured during the first call.
func storageIfAlone(initial, final *plugins.Pass) *plugins.Storage {
	out := &plugins.Storage{TopicBytes: initial.TotalBytes, FreeDiskBytes: final.Storage.FreeDiskBytes}
	if out.FreeDiskBytes >= 0 {
		others, freed := final.Storage.TopicBytes-final.TotalBytes, initial.LocalBytes-final.LocalBytes
		out.FreeDiskBytes += others - freed
	}
	return out
}

// closeSegments changes the input of a policy as a roll, and optionally the upload of all segments, would.
func closeSegments(p *plugins.Pass, upload bool) {
	if n := len(p.Segments); n > 0 && p.Segments[n-1].Base < p.Segments[n-1].End {
		last := p.Segments[n-1]
		p.Segments = append(p.Segments, plugins.Segment{
			Base: last.End, End: last.End, MaxTimestamp: -1, FirstTimestamp: -1,
			FirstEpoch: last.LastEpoch, LastEpoch: last.LastEpoch, Flags: plugins.OnDisk | plugins.Active,
		})
	}
	for i := range len(p.Segments) - 1 {
		s := &p.Segments[i]
		s.Flags = s.Flags&^(plugins.Active|plugins.Uploading) | plugins.Sealed
		p.HighWatermark, p.LastStable = s.End, s.End // replication and transactions only delay the expiry
		if upload {
			s.Flags |= plugins.InBucket
			p.RemoteEnd = max(p.RemoteEnd, s.End)
		}
	}
}

// expireBelow changes the input of a policy as the expiry of the segments below end would.
func expireBelow(p *plugins.Pass, end tiers.Offset) {
	p.LogStart, p.LocalLogStart = end, max(p.LocalLogStart, end)
	for len(p.Segments) > 0 && p.Segments[0].Base < end {
		s := p.Segments[0]
		p.Segments = p.Segments[1:]
		p.TotalBytes -= s.Size
		if p.Storage != nil && p.Storage.TopicBytes >= s.Size {
			p.Storage.TopicBytes -= s.Size
		}
		if !s.Has(plugins.OnDisk) {
			continue
		}
		p.LocalBytes -= s.Size
		if p.Storage != nil && p.Storage.FreeDiskBytes >= 0 {
			p.Storage.FreeDiskBytes += s.Size
		}
	}
}
