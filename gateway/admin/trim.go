package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// trimPartition deletes records from the start of a partition. Its error says whether it may have done so.
func (s *Server) trimPartition(w http.ResponseWriter, r *http.Request) error {
	switch err := s.trim(w, r); {
	case err == nil:
		return nil
	case errors.Is(err, broker.ErrTrimUnknown):
		return outcomeError{err, client.OutcomeUnknown}
	default:
		return outcomeError{err, client.OutcomeUnchanged}
	}
}

// outcomeError is an error with a value for client.Problem.Outcome.
type outcomeError struct {
	error
	outcome string
}

func (e outcomeError) Unwrap() error { return e.error }

func outcomeOf(err error) string {
	e, _ := errors.AsType[outcomeError](err)
	return e.outcome
}

// refusedGap returns the value for client.Problem.TrashGap.
func refusedGap(err error) client.TrashGap {
	if p, ok := errors.AsType[peerProblem](err); ok {
		return p.gap
	}
	e, _ := errors.AsType[broker.TrashGapError](err)
	return trashGapOf(e.Gap)
}

// confirmsTrim reports whether a request to a route would delete records by a trim.
func confirmsTrim(rt route, body []byte) bool {
	in, isTrim := rt.request.(client.Trim)
	return isTrim && json.Unmarshal(body, &in) == nil && in.Confirm
}

// mayHaveTrimmed judges an attempt at a trim. If the leader has not answered, or its release reports no outcome,
// only a refusal is known to have changed nothing.
func mayHaveTrimmed(err error) bool {
	if outcome := outcomeOf(err); outcome != "" || err == nil {
		return outcome == client.OutcomeUnknown
	}
	return statuses()[tiers.KindOf(err)] >= http.StatusInternalServerError || broker.EpochEnded(err)
}

// withUnknownOutcome marks the last error of a trim, of which some attempt may have taken effect.
func withUnknownOutcome(err error) error {
	if err == nil || outcomeOf(err) == client.OutcomeUnknown {
		return err
	}
	if outcomeOf(err) == client.OutcomeUnchanged {
		err = fmt.Errorf("%w; that was the last of several attempts", err)
	}
	return outcomeError{fmt.Errorf("%w; %w", err, broker.ErrTrimUnknown), client.OutcomeUnknown}
}

func (s *Server) trim(w http.ResponseWriter, r *http.Request) error {
	o, index, err := s.owner(r)
	if err != nil {
		return err
	}
	var in client.Trim
	if err := readJSON(r, &in, false); err != nil {
		return err
	}
	topic := o.Identity().Name.Topic
	trim := s.o.Broker.PlanTrim
	switch {
	case in.DryRun && in.Confirm:
		return tiers.E(tiers.InvalidRequest, "trim", topic, "dry_run and confirm are mutually exclusive")
	case in.Confirm:
		trim = s.o.Broker.Trim
	case !in.DryRun:
		return tiers.E(tiers.InvalidRequest, "trim", topic, "nothing was deleted: set dry_run to preview the deletion, or confirm to delete the records")
	}
	var done broker.Trimmed
	err = onceReplicated(r.Context(), o, func() (err error) {
		done, err = trim(r.Context(), topic, index, trimOf(in))
		return err
	})
	if err != nil {
		return suggestFreeSpace(err, in.Confirm && !in.FreeSpace)
	}
	var freed *client.Freed
	if in.Confirm && in.FreeSpace {
		freed = new(client.Freed(done.Freed))
	}
	return writeJSON(w, http.StatusOK, client.Trimmed{
		Topic: topic, Partition: index, HistoryGen: int32(done.Gen), Done: in.Confirm, LogStart: int64(done.LogStart), Offset: int64(done.Offset),
		Offsets: int64(done.Offset - done.LogStart), Segments: done.Segments, LocalBytes: done.LocalBytes, RemoteBytes: done.RemoteBytes,
		Newest: done.Newest, Newer: done.Newer, Freed: freed, UndoObstacle: done.UndoObstacle,
		TrashGap: trashGapOf(done.TrashGap),
	})
}

func trashGapOf(g broker.TrashGap) client.TrashGap {
	return client.TrashGap{Start: int64(g.Start), End: int64(g.End), Cause: g.Cause}
}

// suggestFreeSpace names the remedy if the bucket did not accept a deletion. Stores report a lack of space
// in too many ways to tell it from an outage.
func suggestFreeSpace(err error, applies bool) error {
	if !applies || tiers.KindOf(err) != tiers.RemoteUnavailable {
		return err
	}
	return tiers.Unlabeled(tiers.RemoteUnavailable,
		fmt.Errorf("%w; on a full bucket, raise its quota, empty the trash, or delete for good with --free-space", err))
}

func trimOf(in client.Trim) broker.Trim {
	out := broker.Trim{
		AllowNewer: in.AllowNewer, Gen: tiers.HistoryGen(in.HistoryGen), FreeSpace: in.FreeSpace, AcceptLoss: in.AcceptLoss,
	}
	if in.To != nil {
		to := tiers.Offset(*in.To)
		if *in.To == client.Latest {
			to = tiers.NoOffset
		}
		out.To = &to
	}
	if in.Before != nil {
		out.Before = new(int64(*in.Before))
	}
	if g := in.AcceptGap; g != nil {
		out.AcceptGap = &broker.TrashGap{Start: tiers.Offset(g.Start), End: tiers.Offset(g.End)}
	}
	return out
}

// retainPartition runs a retention pass, synchronously or in the background.
func (s *Server) retainPartition(w http.ResponseWriter, r *http.Request) error {
	o, _, err := s.owner(r)
	if err != nil {
		return err
	}
	return s.inBackground(w, r, o, "retention", (*partition.Owner).Retain)
}
