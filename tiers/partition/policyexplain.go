package partition

import (
	"context"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

// Proposal is a policy's decision for one segment and its expected outcome.
type Proposal struct {
	plugins.Segment
	plugins.Decision
	Why  string       // the policy's reason
	Rule plugins.Rule // safety rule that blocks it, if any
}

// PolicyState is the status of a partition's retention policy.
type PolicyState struct {
	Policy
	Probation int   // passes until something may expire
	Hold      *Hold // nil while the policy works
	Last      Judged
	Shadow    Shadow // results of the shadow policy, if any
	Trash     Trash
}

// PolicyState returns the status of the partition's retention policy.
func (o *Owner) PolicyState(ctx context.Context) (PolicyState, error) {
	return query(ctx, o, "describe policy", func(s *state) (PolicyState, error) {
		j := &s.policy
		return PolicyState{s.config.Retention.Policy, max(0, probation-j.passes), j.hold, j.last, j.shadow, s.graceTotals(s.now())}, nil
	})
}

// AskPolicy evaluates a policy without applying its decisions. The zero Policy means the topic's
// own. For any other policy, probation is ignored.
func (o *Owner) AskPolicy(ctx context.Context, policy Policy) ([]Proposal, error) {
	const op = "evaluate policy"
	var pass *plugins.Pass
	var envelope plugins.Envelope
	t := o.tools()
	r, err := query(ctx, o, op, func(s *state) (Retention, error) { return s.config.Retention, s.checkLeader(op) })
	if err != nil {
		return nil, err
	}
	unread, err := t.unread(ctx, o.id, r.Groups)
	if err != nil {
		return nil, err
	}
	if err := o.do(ctx, op, func(s *state) {
		pass, envelope = s.policy.input(s, s.now(), unread, plugins.PassExplain|plugins.PassDryRun), s.policy.envelope(s)
	}); err != nil {
		return nil, err
	}
	if policy == (Policy{}) {
		policy = r.Policy
	}
	if policy == (Policy{}) {
		return nil, errNoPolicy(op, o.place)
	}
	if policy != r.Policy {
		envelope.DryRun, envelope.Lately.Unknown = false, false
	}
	a, err := t.invokePolicy(ctx, policy, pass, false)
	if err != nil {
		return nil, policyError(err, op, o.place)
	}
	_, cuts := envelope.Clamp(pass, pass, a.Decisions, 0)
	out := make([]Proposal, len(a.Decisions))
	for i := range out {
		out[i] = proposalFor(pass, i, a, cuts)
	}
	return out, nil
}

// proposalFor describes the decision about the segment at an index of a policy's input.
func proposalFor(pass *plugins.Pass, i int, a Answer, cuts []plugins.Cut) Proposal {
	out := Proposal{Segment: pass.Segments[i], Decision: a.Decisions[i]}
	if int(out.Reason) < len(a.Reasons) {
		out.Why = a.Reasons[out.Reason]
	}
	for _, c := range cuts {
		if c.Base == out.Base {
			out.Rule = c.Rule
		}
	}
	return out
}

func errNoPolicy(op, place string) error {
	return tiers.E(tiers.InvalidRequest, op, place, "the topic has no retention policy: specify one to evaluate")
}

// policyError converts a policy failure to an error, which is retriable only if the policy was
// busy.
func policyError(err error, op, place string) error {
	kind := tiers.KindOf(err)
	switch class := plugins.ClassOf(err); {
	case class == plugins.Busy:
		return tiers.E(tiers.TimedOut, op, place, "the policy's WebAssembly module may still be compiling; retry shortly: %w", err)
	case class != "":
		kind = tiers.InvalidConfig
	}
	return tiers.E(kind, op, place, "%w", err)
}
