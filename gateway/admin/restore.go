package admin

import (
	"bufio"
	"io"
	"net/http"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

// The node's side of restoring from a backup.

func (s *Server) restoreRoutes() []route {
	return []route{
		{"POST " + partitionPath + "/repair", scopeAdmin, s.repairSegment, "Restore lost segment", keyFile, noContent()},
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
