package admin

import (
	"bufio"
	"io"
	"net/http"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
)

// The node's side of restoring from a backup.

func (s *Server) restoreRoutes() []route {
	return []route{
		{"POST " + partitionPath + "/repair", scopeAdmin, s.repairSegment, "Restore lost segment", keyFile, noContent()},
		{
			"POST /v1/trash/repair?key&topics", scopeAdmin, s.repairTrash, "Restore lost trash", keyFile,
			returns(client.RepairedTrash{}),
		},
		{"GET /v1/starts", scopeRead, s.getStarts, "Get marks of starts", nil, returns(client.Starts{})},
		{"GET /v1/erasures", scopeRead, s.listErasures, "List erase requests of all topics", nil, returns(client.Erases{})},
	}
}

func (s *Server) repairSegment(w http.ResponseWriter, r *http.Request) error {
	o, _, err := s.owner(r)
	if err != nil {
		return err
	}
	ctx, done := s.longRequestContext(r)
	defer done()
	segments := bufio.NewReaderSize(&longBody{ctx, r.Body, http.NewResponseController(w)}, 256<<10)
	if err := o.RepairFromBackup(ctx, segments); err != nil {
		_, _ = io.Copy(io.Discard, segments) // a client that is still sending would miss the response
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (s *Server) repairTrash(w http.ResponseWriter, r *http.Request) error {
	key := r.URL.Query().Get("key")
	if key == "" {
		return tiers.E(tiers.InvalidRequest, "restore lost trash", "", "the parameter `key` must name an object")
	}
	topics := strings.FieldsFunc(r.URL.Query().Get("topics"), func(c rune) bool { return c == ',' })
	ctx, done := s.longRequestContext(r)
	defer done()
	content := &longBody{ctx, r.Body, http.NewResponseController(w)}
	of, err := s.o.Erase.RepairTrash(ctx, key, content, topics)
	_, _ = io.Copy(io.Discard, content) // a client that is still sending would miss the response
	if err != nil {
		return err
	}
	out := client.RepairedTrash{Restored: of.Topic != "", Topic: of.Topic, Partition: of.Partition}
	return writeJSON(w, http.StatusOK, out)
}

func (s *Server) getStarts(w http.ResponseWriter, _ *http.Request) error {
	var out client.Starts
	if s.o.Starts != nil {
		out.Marks = s.o.Starts()
	}
	return writeJSON(w, http.StatusOK, out)
}

func (s *Server) listErasures(w http.ResponseWriter, r *http.Request) error {
	if s.o.Erase == nil {
		return errNoErase(anyTopics)
	}
	all, err := s.o.Erase.History(r.Context())
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, client.Erases{Requests: all})
}
