package admin

import (
	"net/http"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers"
)

// purgeTopic empties partitions. A dry run, or a rejection, deletes nothing.
func (s *Server) purgeTopic(w http.ResponseWriter, r *http.Request) error {
	t, err := s.topic(r)
	if err != nil {
		return err
	}
	var in client.Purge
	if err := readJSON(r, &in, false); err != nil {
		return err
	}
	switch {
	case in.DryRun && in.Confirm:
		return tiers.E(tiers.InvalidRequest, "purge", t.Name, "dry_run and confirm are mutually exclusive")
	case !in.DryRun && (!in.Confirm || len(in.Partitions) == 0):
		return tiers.E(tiers.InvalidRequest, "purge", t.Name, "nothing was deleted: send the request with dry_run first, then with confirm and the partitions that the dry run returned")
	}
	var indexes []int32
	var ended []broker.History
	for _, p := range in.Partitions {
		indexes = append(indexes, p.Partition)
		ended = append(ended, broker.History{Partition: p.Partition, Gen: tiers.HistoryGen(p.HistoryGen)})
	}
	plan, err := s.o.Broker.PlanPurge(r.Context(), t.Name, indexes...)
	if err == nil && in.DryRun {
		err = s.o.Undo.NoteStaged(r.Context(), t.Name, plan)
	}
	if err != nil {
		return err
	}
	if in.Confirm {
		purge := s.o.Broker.Purge
		if in.AcceptLoss {
			purge = s.o.Broker.PurgeAcceptingLoss
		}
		if err := purge(r.Context(), t.Name, ended...); err != nil {
			return err
		}
	}
	return writeJSON(w, http.StatusOK, purgedOf(t.Name, in.Confirm, plan))
}

func purgedOf(topic string, done bool, plan []broker.Purged) client.Purged {
	out := client.Purged{Topic: topic, Done: done, Partitions: []client.PurgedPartition{}}
	for _, p := range plan {
		c := client.PurgedPartition{
			Partition: p.Partition, HistoryGen: int32(p.Gen),
			LogStart: int64(p.LogStart), HighWatermark: int64(p.LogEnd), Segments: p.Segments, LocalBytes: p.LocalBytes, RemoteBytes: p.RemoteBytes,
		}
		if !done {
			c.UndoObstacle = p.UndoObstacle
			c.TrashGap = trashGapOf(p.TrashGap)
			out.TrashUnknown = out.TrashUnknown || p.GapUnknown
		}
		if p.Unknown != nil {
			c.Unknown = p.Unknown.Error()
		}
		out.Partitions = append(out.Partitions, c)
	}
	return out
}
