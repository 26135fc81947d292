package partition

import (
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

// Shadow is how a policy that decides nothing compares with the one that does: both are
// asked the same, and both answers meet the same envelope.
type Shadow struct {
	Passes  int          // in which it answered
	Differs int          // of them, those where it would have had something else done
	Last    []Difference // of the last of those, the first of them
	Err     error        // why it did not answer in the last pass; nil: it did
}

// Difference is a segment of which two policies think differently.
type Difference struct {
	Base           tiers.Offset
	Policy, Shadow plugins.Action // what would be done
}

// mostDifferences are kept of a pass.
const mostDifferences = 100

// compareShadow compares the answers that r has. Probation does not count, or there would be
// nothing to see while it lasts.
func (pe *policyEvaluator) compareShadow(s *state, r evaluateDone, p *plugins.Pass) {
	x := &pe.shadow
	if r.config.Shadow == (Policy{}) {
		return
	}
	if x.Err = r.shadowErr; x.Err != nil {
		return
	}
	e := s.config.Retention.Envelope
	own, _ := e.Clamp(r.pass, p, r.answer.Decisions, 0)
	other, _ := e.Clamp(r.pass, p, r.shadow.Decisions, 0)
	action := func(ds []plugins.Decision, i int) plugins.Action { // nobody says anything about the last ones
		if i < len(ds) {
			return ds[i].Action
		}
		return plugins.Keep
	}
	var found []Difference
	for i := range max(len(own), len(other)) {
		if a, b := action(own, i), action(other, i); a != b && len(found) < mostDifferences {
			found = append(found, Difference{p.Segments[i].Base, a, b})
		}
	}
	x.Passes++
	if len(found) > 0 {
		x.Differs, x.Last = x.Differs+1, found
		s.metrics.shadowed()
	}
}
