package admin

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/gateway/policies"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

const previewOp = "preview policy"

// previewPolicy reports what a change of settings would make a policy do with all records of a partition.
func (s *Server) previewPolicy(w http.ResponseWriter, r *http.Request) error {
	return s.writePreview(w, r, time.Time{})
}

// forecastPolicy is previewPolicy for another time. It has a route of its own, because an earlier release would
// ignore a new parameter and answer for the present.
func (s *Server) forecastPolicy(w http.ResponseWriter, r *http.Request) error {
	const lastYear = 2261 // a module's clock counts nanoseconds in 63 bits, and the Go runtime cannot start at 0
	text := r.URL.Query().Get("at")
	at, err := human.Time(text)
	if ms, notNumber := human.Int(text); notNumber == nil {
		at, err = time.UnixMilli(ms), nil
	}
	if err != nil || at.UnixMilli() <= 0 || at.UTC().Year() > lastYear {
		return tiers.E(tiers.InvalidRequest, previewOp, r.PathValue("topic"),
			"at is %q, but must be an RFC 3339 time or Unix milliseconds in the years 1970 to %d", text, lastYear)
	}
	return s.writePreview(w, r, at)
}

// writePreview judges the records at a time, or at their present age if it is zero.
func (s *Server) writePreview(w http.ResponseWriter, r *http.Request, at time.Time) error {
	o, _, err := s.owner(r)
	if err != nil {
		return err
	}
	var in client.PreviewQuery
	if err := readJSON(r, &in, false); err != nil {
		return err
	}
	topic, kind := o.Identity().Name.Topic, plugins.Kind(in.Kind)
	if kind != plugins.Retention && kind != plugins.Compaction {
		return tiers.E(tiers.InvalidRequest, previewOp, topic, "kind must be retention or compaction")
	}
	if in.Offset != nil && (in.Key != nil || *in.Offset < 0) {
		return tiers.E(tiers.InvalidRequest, previewOp, topic, "give either a key or an offset that is not negative")
	}
	ctx, done := s.longRequestContext(r)
	defer done()
	respond := func(lent partition.Policy) error {
		ops := configOps(in.Changes)
		if op := selectModule(kind, lent); lent.Module != "" && in.Changes[op.Name] == nil {
			ops = append(ops, op)
		}
		preview, err := s.o.Broker.Preview(ctx, topic, broker.Proposal{Ops: ops, Kind: kind, Lent: lent.Module})
		if err != nil {
			return err
		}
		var out client.PolicyPreview
		ctx, logged := policies.CollectLog(ctx, client.MaxPreviewLog)
		switch {
		case kind == plugins.Retention:
			out, err = previewExpiry(ctx, o, preview.After, at)
		case at.IsZero():
			out.Compaction, err = s.previewRecords(ctx, o, preview.After, in, at)
		default:
			out.Compaction, err = s.previewRecords(ctx, o, preview.Activated(), in, at)
		}
		if err != nil {
			return err
		}
		out.Log = logged()
		if r.URL.Query().Get("segments") != "true" {
			out.Segments = nil
		}
		if in.Advice {
			out.Refusal = message(preview.Refusal(ctx))
			out.Warnings = append(out.Warnings, s.policyWarnings(ctx, topic, ops, preview)...)
			out.Warnings = append(out.Warnings, delayWarnings(kind, preview.After)...)
		}
		return writeJSON(w, http.StatusOK, out)
	}
	if len(in.Module) > 0 {
		return s.o.Policies.Lend(in.Module, in.Signature, "", respond)
	}
	return respond(partition.Policy{})
}

// selectModule returns the operation that would activate the module of p, once it is stored.
func selectModule(kind plugins.Kind, p partition.Policy) broker.ConfigOp {
	digest := p.Module[max(0, strings.Index(p.Module, "sha256:")):] // the name of a lent module has a prefix
	return broker.ConfigOp{Name: "strandline." + string(kind) + ".policy", Value: &digest}
}

// previewExpiry uses the retention.* settings if c has no retention policy, but only for the present.
func previewExpiry(
	ctx context.Context, o *partition.Owner, c partition.Config, at time.Time,
) (_ client.PolicyPreview, err error) {
	effect := broker.Effect{Partition: o.Identity().Name.Partition}
	var proposals []partition.Proposal
	if c.Retention.Policy == (partition.Policy{}) && at.IsZero() {
		effect.Forecast, err = o.ForecastAll(ctx, c)
	} else {
		effect.Forecast, proposals, err = o.ForecastPolicyAt(ctx, c, at)
	}
	effects := []broker.Effect{effect}
	return client.PolicyPreview{
		Retention: &effectsOf(effects)[0], Segments: proposalsOf(proposals), Warnings: forecastWarnings(effects),
	}, err
}

func (s *Server) previewRecords(
	ctx context.Context, o *partition.Owner, c partition.Config, in client.PreviewQuery, at time.Time,
) (*client.CompactionPass, error) {
	topic := o.Identity().Name.Topic
	dataSet := in.Changes[topicconfig.CompactionDataSet]
	if dataSet != nil && *dataSet != "" && c.Compaction.Policy == (partition.Policy{}) {
		return nil, tiers.E(tiers.InvalidRequest, previewOp, topic,
			"the topic has no compaction policy to read the data set; name a policy")
	}
	if !c.Compaction.On {
		return nil, tiers.E(tiers.InvalidConfig, previewOp, topic, "cleanup.policy does not include compact; name a policy")
	}
	if err := s.o.Policies.CheckSchemas(ctx, topic, c.Compaction.Policy); err != nil {
		return nil, err
	}
	q := partition.CompactionQuery{Offset: (*tiers.Offset)(in.Offset), Sample: in.Sample}
	if in.Key != nil {
		q.Key = *in.Key
	}
	result, err := o.PreviewRecordsAt(ctx, c, q, at)
	if err != nil {
		return nil, passError(o, err)
	}
	return s.dryRunOf(ctx, o, result)
}

// withInherited gives a module that a dry run names the settings and the data set that its activation would
// keep. Those in the query take precedence.
func (s *Server) withInherited(r *http.Request, kind plugins.Kind, p partition.Policy) partition.Policy {
	if p.Module == "" {
		return p
	}
	proposal := broker.Proposal{Ops: []broker.ConfigOp{selectModule(kind, p)}, Kind: kind, Lent: p.Module}
	preview, err := s.o.Broker.Preview(r.Context(), r.PathValue("topic"), proposal)
	if err != nil { // there is no activation to agree with, and the dry run reports a fault of the module
		return p
	}
	activated := preview.After.Compaction.Policy
	if kind == plugins.Retention {
		activated = preview.After.Retention.Policy
	}
	if r.URL.Query().Get("settings") == "" {
		p.Settings = activated.Settings
	}
	p.DataSet = activated.DataSet
	return p
}
