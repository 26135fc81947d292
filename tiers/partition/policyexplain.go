package partition

import (
	"context"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

// Proposal is what a policy wants for one segment, and what would become of it.
type Proposal struct {
	plugins.Segment
	plugins.Decision
	Why  string       // the policy's reason
	Rule plugins.Rule // of the envelope that does not let it through; empty: none
}

// PolicyState is how a partition is with its policy.
type PolicyState struct {
	Policy
	Probation int   // passes until something may expire
	Hold      *Hold // nil: it answers
	Last      Judged
	Shadow    Shadow // of the policy that only looks on, if the topic has one
	Trash     Trash
}

// PolicyState looks at the policy of the topic, as this partition has it.
func (o *Owner) PolicyState(ctx context.Context) (out PolicyState, err error) {
	err = o.do(ctx, "describe policy", func(s *state) {
		j := &s.policy
		out = PolicyState{s.config.Retention.Policy, max(0, probation-j.passes), j.hold, j.last, j.shadow, s.deleter.graceTotals(s, s.now())}
	})
	if err != nil {
		return PolicyState{}, err
	}
	return out, nil
}

// AskPolicy asks a policy about the partition as it is now, and does nothing of what it
// says. The zero Policy stands for that of the topic, of which it is told what would happen
// now. For another one probation does not count: that passes.
func (o *Owner) AskPolicy(ctx context.Context, policy Policy) ([]Proposal, error) {
	const op = "evaluate policy"
	var (
		r        Retention
		asked    *plugins.Pass
		envelope plugins.Envelope
		failed   error
	)
	t := o.tools()
	if err := o.do(ctx, op, func(s *state) { r, failed = s.config.Retention, s.led(op) }); err != nil {
		return nil, err
	}
	if failed != nil {
		return nil, failed
	}
	unread, err := t.unread(ctx, o.id, r.Groups)
	if err != nil {
		return nil, err
	}
	if err := o.do(ctx, op, func(s *state) {
		asked, envelope = s.policy.input(s, s.now(), unread, plugins.PassExplain|plugins.PassDryRun), s.policy.envelope(s)
	}); err != nil {
		return nil, err
	}
	if policy == (Policy{}) {
		policy = r.Policy
	}
	if policy == (Policy{}) {
		return nil, tiers.E(tiers.InvalidRequest, op, o.place, "the topic has no policy: specify one to evaluate")
	}
	if policy != r.Policy {
		envelope.DryRun, envelope.Lately.Unknown = false, false
	}
	a, err := t.ask(ctx, policy, asked, false)
	if err != nil {
		return nil, unanswered(err, op, o.place)
	}
	_, cuts := envelope.Clamp(asked, asked, a.Decisions, 0)
	out := make([]Proposal, len(a.Decisions))
	for i, d := range a.Decisions {
		out[i] = Proposal{Segment: asked.Segments[i], Decision: d}
		if int(d.Reason) < len(a.Reasons) {
			out[i].Why = a.Reasons[d.Reason]
		}
		for _, c := range cuts {
			if c.Base == out[i].Base {
				out[i].Rule = c.Rule
			}
		}
	}
	return out, nil
}

// unanswered tells of a policy's failure: somebody has to do something about it, unless
// it is only busy.
func unanswered(err error, op, place string) error {
	kind := tiers.KindOf(err)
	switch class := plugins.ClassOf(err); {
	case class == plugins.Busy:
		return tiers.E(tiers.TimedOut, op, place, "the module may still be compiling, retry shortly: %w", err)
	case class != "":
		kind = tiers.InvalidConfig
	}
	return tiers.E(kind, op, place, "%w", err)
}
