package admin

import (
	"net/http"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func (s *Server) mergePartition(w http.ResponseWriter, r *http.Request) error {
	o, index, err := s.owner(r)
	if err != nil {
		return err
	}
	if err := readJSON(r, &struct{}{}, true); err != nil {
		return err
	}
	ctx, done := s.longRequestContext(r)
	defer done()
	result, err := o.Merge(ctx)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, client.Merged{
		Partition: index, SegmentsReplaced: result.Replaced, SegmentsWritten: result.Written, Bytes: result.BytesAfter,
	})
}
