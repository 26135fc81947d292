package partition

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/view"
)

// ForecastPolicy predicts what the retention policy of c expires of the present records, at their present
// age. It ignores whatever only delays that: probation, the limits per pass and per hour, and the wait for
// a segment to be closed and uploaded.
func (o *Owner) ForecastPolicy(ctx context.Context, c Config) (Forecast, error) {
	forecast, _, err := o.ForecastPolicyAt(ctx, c, time.Time{})
	return forecast, err
}

// ForecastPolicyAt is ForecastPolicy for the age that the present records have at a time, unless that is zero.
// With a time, it also returns the policy's last decision about each segment.
func (o *Owner) ForecastPolicyAt(ctx context.Context, c Config, at time.Time) (Forecast, []Proposal, error) {
	const op = "evaluate policy"
	if c.Retention.Policy == (Policy{}) {
		return Forecast{}, nil, errNoPolicy(op, o.place)
	}
	if err := o.awaitSegments(ctx); err != nil {
		return Forecast{}, nil, err
	}
	t := o.tools()
	protected, err := t.unread(ctx, o.id, c.Retention.Groups)
	if err != nil {
		return Forecast{}, nil, err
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
		return Forecast{}, nil, err
	}
	if !at.IsZero() { // only the policy and its envelope see the time, so nothing in the partition can remember it
		pass.Now = at.UnixMilli()
		pass.Flags |= plugins.PassExplain
	}
	closeSegments(pass, c.Remote && !c.Retention.CopyPaused)
	envelope := c.Retention.Envelope
	envelope.Percent = 100
	if !c.Remote {
		envelope.Grace = 0 // the grace period needs a remote copy
	}
	initial := *pass
	proposals, err := t.expireAll(ctx, c.Retention.Policy, envelope, pass)
	if err != nil {
		return Forecast{}, nil, policyError(err, op, o.place)
	}
	out := view.Predict(segments, initial.LogStart, pass.LogStart, false)
	// The partitions expire in no fixed order, so there is no single right count for a policy that fits them into
	// one budget. Such a policy is recognized by a different result at the other extreme.
	if out.NewStart > out.LogStart && pass.Storage != nil && pass.Storage.TopicBytes > pass.TotalBytes {
		initial.Storage = storageIfAlone(&initial, pass)
		_, err := t.expireAll(ctx, c.Retention.Policy, envelope, &initial)
		out.Interdependent = err != nil || initial.LogStart != pass.LogStart // a failure is a different result too
	}
	return out, proposals, nil
}

// expireAll removes the segments that a policy expires from pass. A policy may expire only a few segments per
// pass, so it is invoked until it keeps the rest. With PassExplain, it returns the last decision about each segment.
func (t tools) expireAll(
	ctx context.Context, policy Policy, envelope plugins.Envelope, pass *plugins.Pass,
) (proposals []Proposal, _ error) {
	for {
		answer, err := t.invokePolicy(ctx, policy, pass, false)
		if err != nil {
			return nil, err
		}
		allowed, cuts := envelope.Clamp(pass, pass, answer.Decisions, 0)
		end := endOfLast(plugins.Expire, pass, allowed)
		last := end <= pass.LogStart
		for i := range answer.Decisions {
			if pass.Flags&plugins.PassExplain != 0 && (last || pass.Segments[i].Base < end) {
				proposals = append(proposals, proposalFor(pass, i, answer, cuts))
			}
		}
		if last {
			return proposals, nil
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
