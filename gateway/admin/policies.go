package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/policies"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Response bodies that package client unwraps.
type (
	policyList struct {
		Policies []client.PolicyModule `json:"policies"`
	}
	decisionList struct {
		Decisions []client.PolicyDecision `json:"decisions"`
	}
	proposalList struct {
		Segments []client.Proposal `json:"segments"`
	}
)

// pushPolicy stores the module in the request body. Its signature is in the query.
func (s *Server) pushPolicy(w http.ResponseWriter, r *http.Request) error {
	module, err := s.testedModule(r)
	if err != nil {
		return err
	}
	q := r.URL.Query()
	m, err := s.o.Policies.Push(r.Context(), module, q.Get("signature"), q.Get("replace") == "true")
	if err != nil {
		return err
	}
	auditRequest(r, map[string]string{"name": m.Manifest.Name, "digest": m.Digest})
	return writeJSON(w, http.StatusCreated, s.moduleOf(m))
}

// testedModule returns the module in a request's body, unless it fails its self-test.
func (s *Server) testedModule(r *http.Request) ([]byte, error) {
	module, err := readModule(r)
	if err != nil {
		return nil, err
	}
	q := r.URL.Query()
	return module, s.o.Policies.SelfTest(r.Context(), module, q.Get("signature"), q.Get("settings"))
}

func readModule(r *http.Request) ([]byte, error) {
	module, err := io.ReadAll(r.Body)
	if tooLarge := (*http.MaxBytesError)(nil); errors.As(err, &tooLarge) {
		return nil, problem{http.StatusRequestEntityTooLarge, "body too large", fmt.Sprintf("policy module exceeds %d bytes", tooLarge.Limit)}
	}
	if err != nil {
		return nil, fmt.Errorf("read the policy module from the request body: %w", err)
	}
	return module, nil
}

// deletePolicy removes a module that no topic needs.
func (s *Server) deletePolicy(w http.ResponseWriter, r *http.Request) error {
	digest, err := s.o.Policies.Resolve(r.Context(), r.PathValue("policy"))
	if err != nil {
		return err
	}
	if err := s.o.Broker.DeletePolicy(r.Context(), digest); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (s *Server) listPolicies(w http.ResponseWriter, r *http.Request) error {
	all, err := s.o.Policies.List(r.Context())
	if err != nil {
		return err
	}
	out := []client.PolicyModule{}
	for _, m := range all {
		out = append(out, s.moduleOf(m))
	}
	return writeJSON(w, http.StatusOK, policyList{out})
}

func (s *Server) moduleOf(m policies.Module) client.PolicyModule {
	out := client.PolicyModule{
		Name: m.Manifest.Name, Version: m.Manifest.Version, Digest: m.Digest, Bytes: m.Size, PushedAt: &m.PushedAt, Signed: m.Signed, Replaced: m.Replaced,
		Kinds: []string{}, Capabilities: []string{}, Topics: []string{}, ShadowTopics: []string{}, RollbackTopics: []string{}, Error: message(m.Err),
	}
	if m.PushedAt.IsZero() {
		out.PushedAt = nil
	}
	for _, k := range m.Manifest.Kinds {
		out.Kinds = append(out.Kinds, string(k))
	}
	for _, c := range m.Manifest.Capabilities {
		out.Capabilities = append(out.Capabilities, string(c))
	}
	for _, t := range s.o.Broker.Catalog().Topics() {
		compaction, shadow, previous := s.o.Broker.CompactionPolicyOf(t)
		switch p, before := s.o.Broker.PolicyOf(t); m.Digest {
		case p.Module, compaction.Module:
			out.Topics = append(out.Topics, t.Name)
		case s.o.Broker.ShadowOf(t).Module, shadow.Module:
			out.ShadowTopics = append(out.ShadowTopics, t.Name)
		case before.Module, previous.Module:
			out.RollbackTopics = append(out.RollbackTopics, t.Name)
		}
	}
	return out
}

// policyJournal lists recent policy decisions.
func (s *Server) policyJournal(w http.ResponseWriter, r *http.Request) error {
	q := r.URL.Query()
	most := 20
	if text := q.Get("limit"); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || n > 100 {
			return tiers.E(tiers.InvalidRequest, "read journal", "policies", "limit must be 1 to 100, not %s", text)
		}
		most = n
	}
	entries, err := s.o.Policies.Journal(q.Get("topic"), most)
	if err != nil {
		return err
	}
	out := []client.PolicyDecision{}
	for _, e := range entries {
		d := client.PolicyDecision{
			At: e.At, Topic: e.Topic, Partition: e.Partition, Policy: e.Module, Digest: e.Module, Settings: string(e.Settings),
			Expired: e.Expired, Freed: e.Freed, Cuts: []client.PolicyCut{}, Shadow: e.Shadow, Class: string(e.Class), Error: e.Error,
			DataSet: e.DataSet, Rules: e.Rules,
		}
		if e.Compaction != nil {
			d.Compaction = new(client.CompactionCounts(*e.Compaction))
		}
		if e.Module == "" {
			d.Policy = "rules"
		} else if m := s.o.Policies.Inspect(r.Context(), e.Module); m.Err == nil {
			d.Policy = m.String()
		}
		for _, c := range e.Cuts {
			d.Cuts = append(d.Cuts, client.PolicyCut{Base: int64(c.Base), Action: c.Action.String(), Rule: string(c.Rule)})
		}
		if q.Get("replay") == "true" {
			d.Replay = s.replay(r.Context(), e)
		}
		out = append(out, d)
	}
	return writeJSON(w, http.StatusOK, decisionList{out})
}

func (s *Server) replay(ctx context.Context, e policies.Entry) string {
	switch same, err := s.o.Policies.Replay(ctx, e); {
	case err != nil:
		return err.Error()
	case same:
		return "same"
	}
	return "differs"
}

func (s *Server) getPolicy(w http.ResponseWriter, r *http.Request) error {
	t, err := s.topic(r)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, s.policyOf(r.Context(), t))
}

// rollbackPolicy restores a topic's previous retention policy.
func (s *Server) rollbackPolicy(w http.ResponseWriter, r *http.Request) error {
	t, err := s.topic(r)
	if err != nil {
		return err
	}
	if _, err := s.o.Broker.RollbackPolicy(r.Context(), t.Name); err != nil {
		return err
	}
	return s.getPolicy(w, r)
}

func (s *Server) policyOf(ctx context.Context, t control.Topic) client.TopicPolicy {
	p, before := s.o.Broker.PolicyOf(t)
	out := client.TopicPolicy{
		Topic: t.Name, Digest: p.Module, Settings: p.Settings, Shadow: s.o.Broker.ShadowOf(t).Module, Previous: before.Module, Partitions: []client.PartitionPolicy{},
		Compaction: s.compactionPolicyOf(ctx, t), DataSet: p.DataSet,
		PreviousSettings: before.Settings, PreviousDataSet: before.DataSet,
	}
	if p.Module == "" {
		return out
	}
	out.Name = s.o.Policies.Name(ctx, p.Module)
	if out.Shadow != "" {
		out.ShadowName = s.o.Policies.Name(ctx, out.Shadow)
	}
	if r, ok := s.o.Policies.Reverted(t.Name); ok && r.To == p {
		out.Reverted = fmt.Sprintf("%s failed after activation and was rolled back at %s: %v", r.From.Module, r.At.UTC().Format(time.RFC3339), r.Err)
	}
	states, errs := describePartitions(ctx, s, s.peers.policy, t)
	for i, in := range states {
		if errs[i] != nil {
			in = client.PartitionPolicy{Partition: int32(i), State: "offline", Error: errs[i].Error()}
		}
		if out.Shadow == "" {
			in.Shadow = nil
		}
		out.Partitions = append(out.Partitions, in)
	}
	return out
}

func (s *Server) localPolicy(ctx context.Context, tp tiers.TopicPartition) (client.PartitionPolicy, error) {
	out := client.PartitionPolicy{Partition: tp.Partition, State: "deciding"}
	var state partition.PolicyState
	o, err := s.o.Broker.Owner(tp.Topic, tp.Partition)
	if err == nil {
		state, err = o.PolicyState(ctx)
	}
	if err != nil {
		return out, err
	}
	out.Probation, out.Shadow = state.Probation, shadowOf(state.Shadow)
	if t := state.Trash; t.Segments > 0 {
		out.TrashSegments, out.TrashBytes = t.Segments, t.Bytes
		if !t.Next.IsZero() {
			out.TrashNext = &t.Next
		}
	}
	if state.Probation > 0 {
		out.State = "probation"
	}
	if h := state.Hold; h != nil {
		out.State, out.Class, out.Error = "hold", string(plugins.ClassOf(h.Err)), h.Err.Error()
		out.Since, out.Next, out.Failures = &h.Since, &h.Next, h.Failures
		if plugins.ClassOf(h.Err) == plugins.Quarantine {
			out.State, out.Next = "quarantine", nil
		}
	}
	if l := state.Last; !l.At.IsZero() {
		out.LastPass, out.Expired, out.Freed, out.Cut = &l.At, l.Expired, l.Freed, len(l.Cuts)
	}
	return out, nil
}

func shadowOf(x partition.Shadow) *client.Shadow {
	out := &client.Shadow{Passes: x.Passes, Differs: x.Differs, Error: message(x.Err), Differences: []client.Difference{}}
	for _, d := range x.Last {
		out.Differences = append(out.Differences, client.Difference{Base: int64(d.Base), Policy: d.Policy.String(), Shadow: d.Shadow.String()})
	}
	return out
}

// explainPolicy evaluates a policy for a partition without applying the result.
func (s *Server) explainPolicy(w http.ResponseWriter, r *http.Request) error {
	o, _, err := s.owner(r)
	if err != nil {
		return err
	}
	var p partition.Policy
	if name := r.URL.Query().Get("policy"); name != "" {
		if p, err = s.o.Policies.Named(r.Context(), name, r.URL.Query().Get("settings")); err != nil {
			return err
		}
	}
	return s.writeProposals(w, r, o, p)
}

// explainModule is explainPolicy for a module in the request body.
func (s *Server) explainModule(w http.ResponseWriter, r *http.Request) error {
	o, _, err := s.owner(r)
	if err != nil {
		return err
	}
	module, err := readModule(r)
	if err != nil {
		return err
	}
	q := r.URL.Query()
	return s.o.Policies.Lend(module, q.Get("signature"), q.Get("settings"), func(p partition.Policy) error {
		return s.writeProposals(w, r, o, p)
	})
}

// writeProposals responds with the actions that a policy proposes for a partition.
func (s *Server) writeProposals(w http.ResponseWriter, r *http.Request, o *partition.Owner, p partition.Policy) error {
	p = s.withInherited(r, plugins.Retention, p)
	if name := r.URL.Query().Get("dataset"); name != "" {
		t, err := s.topic(r)
		if err != nil {
			return err
		}
		own, _ := s.o.Broker.PolicyOf(t)
		if p = cmp.Or(p, own); p.Module != "" { // otherwise AskPolicy reports that there is no policy
			if p.DataSet, err = s.o.Policies.ResolveDataSet(r.Context(), name); err != nil {
				return err
			}
		}
	}
	proposals, err := o.AskPolicy(r.Context(), p)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, proposalList{proposalsOf(proposals)})
}

func proposalsOf(proposals []partition.Proposal) []client.Proposal {
	out := []client.Proposal{}
	for _, x := range proposals {
		out = append(out, client.Proposal{
			Base: int64(x.Base), Next: int64(x.End), Bytes: x.Size, MaxTimestamp: x.MaxTimestamp,
			OnDisk: x.Has(plugins.OnDisk), InBucket: x.Has(plugins.InBucket), Active: x.Has(plugins.Active),
			Action: x.Action.String(), Reason: x.Why, Arg: x.Arg, Rule: string(x.Rule), Because: x.Rule.Words(),
		})
	}
	return out
}
