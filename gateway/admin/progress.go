package admin

// The progress of consumers and groups that poll. Kafka clients see that of groups as
// committed offsets.

import (
	"net/http"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers"
)

// reader returns the group that stores the progress of the consumer or group in the query.
func reader(r *http.Request) (string, error) {
	const op = "find progress"
	q := r.URL.Query()
	for name := range q {
		if name != "consumer" && name != "group" {
			return "", tiers.E(tiers.InvalidRequest, op, "", "unknown query parameter %q: use consumer or group", name)
		}
	}
	group, err := broker.GroupOf(q.Get("consumer"), q.Get("group"))
	if err == nil && group == "" {
		err = tiers.E(tiers.InvalidRequest, op, "", "specify ?consumer=NAME or ?group=NAME")
	}
	return group, err
}

// progressOf returns the group and the partition that a request refers to.
func (s *Server) progressOf(r *http.Request) (topic string, index int32, group string, err error) {
	tp, err := s.partitionOf(r)
	if err != nil {
		return "", 0, "", err
	}
	group, err = reader(r)
	return tp.Topic, tp.Partition, group, err
}

func (s *Server) getProgress(w http.ResponseWriter, r *http.Request) error {
	topic, index, group, err := s.progressOf(r)
	if err != nil {
		return err
	}
	p, err := s.o.Broker.Progress(r.Context(), topic, index, group)
	if err == nil {
		err = s.o.Transactions.AwaitOffsets(r.Context(), group, nil)
	}
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, client.Progress{
		HistoryGen: int32(p.History), Stored: known(p.Stored), LastPolled: known(p.LastPolled), LogStart: int64(p.LogStart), End: int64(p.End),
	})
}

// known returns a pointer to an offset, or nil if there is none.
func known(o tiers.Offset) *int64 {
	if o == tiers.NoOffset {
		return nil
	}
	return new(int64(o))
}

func (s *Server) setProgress(w http.ResponseWriter, r *http.Request) error {
	topic, index, group, err := s.progressOf(r)
	if err != nil {
		return err
	}
	var in client.NewProgress
	if err := readJSON(r, &in, false); err != nil {
		return err
	}
	if in.Offset == nil || in.HistoryGen == nil {
		return tiers.E(tiers.InvalidRequest, "store progress", "", "offset and history_gen are required; copy them from the `next` and `history_gen` fields of a poll response")
	}
	session, done, err := s.o.Groups.ByHand(r.Context(), group)
	if err != nil {
		return err
	}
	defer done()
	if err := s.o.Broker.SetProgress(r.Context(), session, topic, index, group, tiers.HistoryGen(*in.HistoryGen), tiers.Offset(*in.Offset)); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (s *Server) deleteProgress(w http.ResponseWriter, r *http.Request) error {
	topic, index, group, err := s.progressOf(r)
	if err != nil {
		return err
	}
	session, done, err := s.o.Groups.ByHand(r.Context(), group)
	if err != nil {
		return err
	}
	defer done()
	if err := s.o.Broker.ForgetProgress(r.Context(), session, topic, index, group); err != nil {
		return err
	}
	if err := s.o.Broker.BackUpOffsets(r.Context(), group); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}
