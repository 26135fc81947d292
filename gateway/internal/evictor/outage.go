package evictor

import (
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/eviction"
)

const (
	outageAfter = 15 * time.Second // how long writes wait for uploads that fail
	retryEvery  = time.Minute      // limits the extra attempts of a log that fails while others succeed
)

// outage notices the start and the end of a bucket outage. The logs alone would take minutes for
// either: each attempt retries its requests, they take turns, and each has its own backoff.
type outage struct {
	uploaded tiers.Offset // the sum of the logs' UploadedEnd
	since    time.Time    // when an upload last finished or writes began to wait; zero if they do not
	retried  time.Time
}

// adjust ends the delay of writes if uploads fail and none has finished for outageAfter. The steps
// remain, so writes wait again as soon as one succeeds. The other logs then retry at once.
func (o *outage) adjust(p *plan) {
	var uploaded tiers.Offset
	var failing []int
	for i, l := range p.logs {
		uploaded += l.UploadedEnd
		if l.UploadFailures > 0 || l.Whole == eviction.Retrying || l.Whole == eviction.EvictionFails {
			failing = append(failing, i)
		}
	}
	finished := o.uploaded != uploaded
	o.uploaded = uploaded
	switch {
	case !p.Relief:
		o.since = time.Time{}
	case finished || o.since.IsZero():
		o.since = p.at
	case len(failing) > 0 && p.at.Sub(o.since) >= outageAfter:
		p.Relief = false
	}
	if finished && len(failing) > 0 && p.at.Sub(o.retried) >= retryEvery {
		o.retried = p.at
		for _, i := range failing {
			step := p.Steps[i]
			step.Retry = true
			p.Steps[i] = step
		}
	}
}
