package partition

import (
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

// Shadow compares a shadow policy with the active one, given the same input and safety rules.
type Shadow struct {
	Passes  int          // successful evaluations
	Differs int          // passes with a different outcome
	Last    []Difference // first differences of the last such pass
	Err     error        // failure of the last pass, if any
}

// Difference is a segment on which two policies disagree.
type Difference struct {
	Base           tiers.Offset
	Policy, Shadow plugins.Action // the two policies' decisions
}

// maxDifferences limits the differences that are kept for one pass.
const maxDifferences = 100

// compareShadow compares the decisions of the active and shadow policies. It ignores probation,
// which would hide all differences.
func (pe *policyEvaluator) compareShadow(s *state, r evaluateDone, p *plugins.Pass) {
	x := &pe.shadow
	if r.config.Shadow == (Policy{}) {
		return
	}
	if x.Err = r.shadowErr; x.Err != nil {
		return
	}
	e := s.config.Retention.Envelope
	own, _ := e.Clamp(r.pass, p, r.decided.Decisions, 0)
	other, _ := e.Clamp(r.pass, p, r.shadow.Decisions, 0)
	action := func(ds []plugins.Decision, i int) plugins.Action { // trailing segments have no decision
		if i < len(ds) {
			return ds[i].Action
		}
		return plugins.Keep
	}
	var found []Difference
	for i := range max(len(own), len(other)) {
		if a, b := action(own, i), action(other, i); a != b && len(found) < maxDifferences {
			found = append(found, Difference{p.Segments[i].Base, a, b})
		}
	}
	x.Passes++
	if len(found) > 0 {
		x.Differs, x.Last = x.Differs+1, found
		s.metrics.ShadowDifferences.Inc()
	}
}
