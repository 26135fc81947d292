package admin

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/groups"
	"github.com/strandline-io/strandline/tiers"
)

const (
	opImport = "import"

	recordBatches mediaType = "application/x-kafka-record-batches"
)

func (s *Server) importRoutes() []route {
	const batches = partitionPath + "/import/batches?topic_id&history_gen=integer"
	return []route{
		{"POST /v1/imports", scopeAdmin, s.beginImport, "Begin import", client.NewImport{}, returns(client.Import{})},
		{
			"POST " + topicPath + "/import", scopeAdmin, s.changeImport, "Change import",
			client.ImportChange{},
			noContent(),
		},
		{
			"POST " + batches, scopeData, s.importBatches, "Import batches",
			optional{recordBatches},
			returns(client.ImportPosition{}),
		},
		{
			"POST /v1/groups/{group}/import", scopeAdmin, s.importOffsets, "Import group offsets",
			client.ImportedOffsets{},
			noContent(),
		},
	}
}

func (s *Server) beginImport(w http.ResponseWriter, r *http.Request) error {
	var in client.NewImport
	if err := readJSON(r, &in, false); err != nil {
		return err
	}
	stateOf(r).object = "/v1/topics/" + url.PathEscape(in.Topic.Name)
	t, skipped, err := s.o.Broker.BeginImport(r.Context(), broker.Import{
		CreateTopic: createRequest(in.Topic), Source: in.Source, SourceConfigs: in.SourceConfigs, Synced: in.Synced,
	})
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, client.Import{Topic: topicOf(t), Skipped: skipped})
}

func (s *Server) changeImport(w http.ResponseWriter, r *http.Request) error {
	var in client.ImportChange
	if err := readJSON(r, &in, false); err != nil {
		return err
	}
	t, err := s.topic(r)
	if err != nil {
		return err
	}
	ctx, done := s.longRequestContext(r)
	defer done()
	switch {
	case in.TopicID != t.ID.String():
		return errOtherTopic(t.Name)
	case !exactlyOne(in.Synced != nil, in.Restart != nil, in.OpenAt != nil):
		return tiers.E(tiers.InvalidRequest, opImport, t.Name,
			"specify exactly one of the fields `synced`, `restart` and `open_at`")
	case in.ObjectFirst && in.OpenAt == nil:
		return tiers.E(tiers.InvalidRequest, opImport, t.Name, "the field `object_first` needs `open_at`")
	case in.Synced != nil:
		err = s.o.Broker.NoteImportSynced(ctx, t.ID, *in.Synced)
	case in.Restart != nil:
		err = s.o.Broker.RestartImport(ctx, t,
			broker.History{Partition: in.Restart.Partition, Gen: tiers.HistoryGen(in.Restart.HistoryGen)})
	default:
		ends := make([]tiers.Offset, len(in.OpenAt))
		for i, end := range in.OpenAt {
			ends[i] = tiers.Offset(end)
		}
		open := s.o.Broker.OpenImported
		if in.ObjectFirst {
			open = s.o.Broker.OpenImportedObjectFirst
		}
		err = open(ctx, t.ID, ends)
	}
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}

func exactlyOne(given ...bool) bool {
	first := slices.Index(given, true)
	return first >= 0 && !slices.Contains(given[first+1:], true)
}

func errOtherTopic(name string) error {
	return tiers.E(tiers.UnknownTopicID, opImport, name, "the topic has another ID: it was recreated during the import")
}

func (s *Server) importBatches(w http.ResponseWriter, r *http.Request) error {
	o, _, err := s.owner(r)
	if err != nil {
		return err
	}
	id, query := o.Identity(), r.URL.Query()
	switch history := cmp.Or(query.Get("history_gen"), "0"); {
	case query.Get("topic_id") != id.ID.Topic.String():
		return errOtherTopic(id.Name.Topic)
	case history != "0" && history != strconv.Itoa(int(id.Gen)):
		return tiers.E(tiers.HistoryChanged, opImport, id.Name.String(), "the partition was purged")
	case r.ContentLength < 0 || r.ContentLength > client.MaxImportBytes:
		return tiers.E(tiers.MessageTooLarge, opImport, id.Name.String(),
			"the request needs a Content-Length of at most %d bytes", client.MaxImportBytes)
	}
	ctx, done := s.longRequestContext(r)
	defer done()
	wait, cancel := context.WithTimeout(ctx, bodyWait)
	defer cancel()
	if s.bodies.Acquire(wait, r.ContentLength) != nil {
		return tiers.E(tiers.Busy, opImport, id.Name.String(),
			"the memory budget for request bodies is exhausted; retry")
	}
	defer s.bodies.Release(r.ContentLength)
	batches := make([]byte, r.ContentLength)
	if _, err := io.ReadFull(r.Body, batches); err != nil {
		return tiers.E(tiers.TimedOut, opImport, id.Name.String(), "read the request body: %w", err)
	}
	end, err := o.Import(ctx, batches)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK,
		client.ImportPosition{HistoryGen: int32(id.Gen), LogStart: int64(o.View().LogStart), End: int64(end)})
}

func (s *Server) importOffsets(w http.ResponseWriter, r *http.Request) error {
	var in client.ImportedOffsets
	if err := readJSON(r, &in, false); err != nil {
		return err
	}
	group, commits := r.PathValue("group"), make([]groups.Commit, len(in.Offsets))
	for i, o := range in.Offsets {
		commits[i] = groups.Commit{
			Topic: o.Topic, Index: o.Partition, Offset: tiers.Offset(o.Offset),
			Epoch: tiers.NoEpoch, Metadata: string(o.Metadata),
		}
	}
	if err := s.o.Groups.ImportOffsets(r.Context(), group, commits); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}
