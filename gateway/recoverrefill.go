package gateway

// A recovery whose bucket stays live first copies back the objects that only the backup has.

import (
	"context"

	"github.com/strandline-io/strandline/gateway/internal/recovery"
)

// refillFirst plans as if the bucket had the objects that only the backup has. It then copies them, and recovers.
func (r *recoverer) refillFirst(
	ctx context.Context, site recovery.Site, refill *recovery.Refill,
) (*RecoveryPlan, error) {
	preview, err := r.preview(ctx, site, refill)
	if err == nil {
		var added bool
		if added, err = refill.CoverLosses(ctx, preview.plan); added && err == nil {
			preview, err = r.preview(ctx, site, refill)
		}
	}
	if refill.Empty() && (err == nil || preview.choice.Action == recovery.Refuse) {
		refill.Explain(r.survey)
		return r.apply(ctx)
	}
	r.plan = preview.plan
	if preview.onlyCopies {
		r.plan.Postpone()
	}
	if r.plan != nil && !refill.Empty() {
		refill.Describe(r.plan)
	}
	if err != nil || r.d.DryRun {
		return r.plan, err
	}
	if err := r.confirm(); err != nil {
		return r.plan, err
	}
	writable, err := verifiedBucket(ctx, "recover", r.d.Bucket, r.d.Log)
	if err == nil {
		err = refill.Copy(ctx, writable)
	}
	if err != nil || preview.onlyCopies {
		r.plan.Applied = err == nil
		return r.plan, err
	}
	rest := &recoverer{c: r.c, d: r.d}
	if err := rest.choose(ctx, site); err != nil {
		return r.plan, err
	}
	defer rest.survey.Close()
	asPlanned := rest.choice == preview.choice // it differs if a store has changed meanwhile
	if asPlanned {
		rest.d.Confirm = nil
	}
	final, err := rest.apply(ctx)
	if !asPlanned && (err != nil || final.Applied) {
		return final, err
	}
	r.plan.Applied = err == nil
	if final != nil {
		r.plan.Rebuild = final.Rebuild
		r.plan.Extend(final)
	}
	return r.plan, err
}

// preview is a dry run on the refilled bucket. It always returns the run, whose plan is nil after most errors.
func (r *recoverer) preview(ctx context.Context, site recovery.Site, refill *recovery.Refill) (*recoverer, error) {
	run := &recoverer{c: r.c, d: r.d}
	site.Bucket, run.d.Bucket, run.d.DryRun = refill.Preview(site.Bucket), refill.Preview(r.d.Bucket), true
	err := run.choose(ctx, site)
	if err == nil {
		defer run.survey.Close()
		run.plan, err = run.apply(ctx)
	}
	// The copy must precede the rebuild that accepts a loss, which would otherwise give up the backup's records too.
	if advisesRebuild(err) {
		run.onlyCopies = true
		return run, nil
	}
	return run, err
}
