package partition

// Forecast previews retention under proposed settings. policyforecast.go does that for a policy.

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/plan"
)

// Forecast predicts what retention will delete if nothing is appended. It includes segments that
// must first be rolled or uploaded, and those that expire before the next pass.
type Forecast = view.Forecast

// Forecast simulates retention (R6-R10) under c, using the current offsets of its protected
// groups. It does not wait, and so omits the records that are only in the WAL.
func (o *Owner) Forecast(ctx context.Context, c Config) (Forecast, error) {
	protected, err := o.tools().unread(ctx, o.id, c.Retention.Groups)
	if err != nil {
		return Forecast{}, err
	}
	return query(ctx, o, "forecast retention", func(s *state) (Forecast, error) {
		if err := s.offline(); err != nil {
			return Forecast{}, err
		}
		segments, nextPass := s.onSegments(protected), s.ageTime(s.now()).Add(s.retention.interval())
		newStart := plan.Settle(s.forecastFacts(c), protected, nextPass)
		return view.Predict(segments, s.view.LogStart, newStart, c.deletesRemote()), nil
	})
}

// ForecastAll is Forecast for the preview of a change, which must cover every acknowledged record.
func (o *Owner) ForecastAll(ctx context.Context, c Config) (Forecast, error) {
	if err := o.awaitSegments(ctx); err != nil {
		return Forecast{}, err
	}
	return o.Forecast(ctx, c)
}

// awaitSegments waits briefly until no acknowledged record is only in the WAL. Retention decides on whole
// segments, so the fate of such a record is unknown. If some may be left, it fails with TimedOut.
func (o *Owner) awaitSegments(ctx context.Context) error {
	const op = "forecast retention"
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	briefly, stop := context.WithTimeout(ctx, 2*time.Second)
	defer stop()
	unknown := o.syncLogEnd(briefly, op)
	// The known records are awaited in any case, for callers that then settle for Forecast.
	if err := o.awaitConsolidated(ctx, op); err != nil || unknown == nil {
		return err
	}
	return tiers.Unlabeled(tiers.TimedOut, unknown)
}

// deletesRemote reports whether all remote data is to be deleted (remote.log.delete.on.disable).
func (c Config) deletesRemote() bool { return c.Retention.ForgetRemote && !c.Remote }

func (s *state) forecastFacts(c Config) plan.PassFacts {
	v := s.view
	floor, rows := v.LogStart, slices.Collect(v.log.Index.All())
	limits, onDisk := c.Retention.limits()
	if c.deletesRemote() {
		floor, rows = max(floor, v.LocalLogStart), nil
	}
	return plan.PassFacts{
		Total: plan.TotalFacts{
			Rows: rows, Local: view.LocalFacts(s.local.Segments()), Lineage: v.Lineage.TruncateStart(floor),
			Floor: floor, LogEnd: v.log.End, Copying: tiers.NoOffset, Limits: limits,
			Switched: v.log.Sealed,
		},
		HighWatermark: v.HighWatermark, RemoteEnd: max(v.RemoteEnd, floor), Copied: c.Remote && !c.Retention.CopyPaused, Local: onDisk,
	}
}
