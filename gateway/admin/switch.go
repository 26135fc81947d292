package admin

import (
	"cmp"
	"context"
	"net/http"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
)

func (s *Server) getSwitch(w http.ResponseWriter, r *http.Request) error {
	t, err := s.topic(r)
	if err != nil {
		return err
	}
	return s.writeSwitchStatus(r.Context(), w, t.Name, nil)
}

func (s *Server) switchTopic(w http.ResponseWriter, r *http.Request) error {
	t, err := s.topic(r)
	if err != nil {
		return err
	}
	var in client.Switch
	if err := readJSON(r, &in, false); err != nil {
		return err
	}
	var discarded []seal.Range
	switch ctx := r.Context(); validAction(in) {
	case client.SwitchStart:
		err = s.o.Switching.Start(ctx, t, in)
	case client.SwitchAbort:
		err = s.o.Switching.Abort(ctx, t)
	case client.SwitchReseal, client.SwitchForcePhase2:
		discarded, err = s.override(ctx, t.Name, in, false)
	default:
		err = tiers.E(tiers.InvalidRequest, "switch topic", t.Name,
			"the action is unknown, lacks a required field or has a field that it does not take: action must be start "+
				"(optional: dry_run, allow_offline_replicas, abort_transactions, drain_ms), abort, reseal (with partition, "+
				"offset and accept_loss) or force-phase2 (with partition; optional: accept_loss)")
	}
	if err != nil {
		return err
	}
	return s.writeSwitchStatus(r.Context(), w, t.Name, discarded)
}

// override applies or previews a valid reseal or force-phase2, and returns the offsets that it gives up.
func (s *Server) override(ctx context.Context, topic string, in client.Switch, dryRun bool) ([]seal.Range, error) {
	reseal, force := s.o.Broker.Reseal, s.o.Broker.ForcePhase2
	if dryRun {
		reseal, force = s.o.Broker.PlanReseal, s.o.Broker.PlanForcePhase2
	}
	if in.Action == client.SwitchForcePhase2 {
		return force(ctx, topic, *in.Partition, in.AcceptLoss)
	}
	discarded, err := reseal(ctx, topic, *in.Partition, tiers.Offset(*in.Offset), in.AcceptLoss)
	return []seal.Range{discarded}, err
}

// validAction returns a request's action, or "" if its fields do not fit. A field that the action ignores is
// rejected, because dry_run must never be taken for a real request.
func validAction(in client.Switch) string {
	forStart := in.DryRun || in.AllowOfflineReplicas || in.AbortTransactions || in.DrainMS != 0
	forOverride := in.Partition != nil || in.Offset != nil || in.AcceptLoss
	switch {
	case in.Action == client.SwitchStart && !forOverride,
		in.Action == client.SwitchAbort && !forStart && !forOverride,
		in.Action == client.SwitchReseal && !forStart && in.Partition != nil && in.Offset != nil,
		in.Action == client.SwitchForcePhase2 && !forStart && in.Partition != nil && in.Offset == nil:
		return in.Action
	}
	return ""
}

// writeSwitchStatus responds with each partition's status on its leader.
func (s *Server) writeSwitchStatus(ctx context.Context, w http.ResponseWriter, topic string, discarded []seal.Range) error {
	waiting, err := s.o.Switching.Waiting(ctx, topic) // first, because it refreshes the catalog
	if err != nil {
		return err
	}
	out, err := s.localSwitchStatus(ctx, topic)
	if err != nil {
		return err
	}
	out.Discarded, out.Waiting = offsetRanges(discarded), waiting
	byLeader := map[tiers.NodeID][]int{}
	for i, p := range out.Partitions {
		if leader := s.o.Broker.LeaderOf(tiers.TopicPartition{Topic: topic, Partition: p.Partition}); !s.mesh.IsLocal(leader) {
			byLeader[leader] = append(byLeader[leader], i)
		}
	}
	for leader, indexes := range byLeader {
		theirs, err := s.peers.switching.Call(ctx, leader, topic)
		out.Done = out.Done && theirs.Done
		for _, i := range indexes {
			if p := &out.Partitions[i]; i < len(theirs.Partitions) && theirs.Partitions[i].Phase == p.Phase {
				*p = theirs.Partitions[i]
			} else {
				p.Cause = cmp.Or(p.Cause, message(err))
			}
		}
	}
	return writeJSON(w, http.StatusOK, out)
}

func (s *Server) localSwitchStatus(_ context.Context, topic string) (client.SwitchStatus, error) {
	progress, err := s.o.Broker.SwitchStatus(topic)
	if err != nil {
		return client.SwitchStatus{}, err
	}
	out := client.SwitchStatus{Topic: topic, Done: true}
	for _, p := range progress {
		c := client.SwitchPartition{
			Partition: p.Index, Phase: p.Seal.Phase.String(), Seal: -1, RecordedEpoch: int32(p.Seal.RecordedEpoch()), ObjectFirstEpoch: -1,
			LogStart: int64(p.LogStart), RemoteEnd: -1, WALStart: -1, LogEnd: -1, Lost: offsetRanges(p.Seal.Lost), Cause: p.Cause, Remedy: p.Remedy,
		}
		if p.Seal.Sealed() {
			c.Seal, c.ObjectFirstEpoch = int64(p.Seal.Offset), int32(p.Seal.Epoch)
		}
		if v := p.View; v != nil {
			c.LogStart, c.RemoteEnd, c.LogEnd = int64(v.LogStart), int64(v.RemoteEnd), int64(v.LogEnd)
			if p.Seal.Sealed() {
				c.WALStart = int64(max(v.WAL.Start, v.LogStart))
			}
		}
		serving := p.View != nil || p.Leader != s.o.Broker.Node().ID
		out.Partitions, out.Done = append(out.Partitions, c), out.Done && p.Seal.Phase >= seal.Phase2 && serving
	}
	return out, nil
}

func offsetRanges(ranges []seal.Range) []client.OffsetRange {
	out := make([]client.OffsetRange, len(ranges))
	for i, r := range ranges {
		out[i] = client.OffsetRange{Start: int64(r.From), End: int64(r.End)}
	}
	return out
}
