package admin

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/policies"
)

const (
	// keyFile is a request body with one key per line. It is parsed as it arrives.
	keyFile    mediaType = "application/octet-stream"
	maxKeyFile           = 16 << 30
)

type dataSetList struct {
	DataSets []client.DataSet `json:"datasets"`
}

// pushDataSet stores the keys in the request body. The audit log gets only their number.
func (s *Server) pushDataSet(w http.ResponseWriter, r *http.Request) error {
	ctx, done := s.longRequestContext(r)
	defer done()
	keys := &longBody{ctx, r.Body, http.NewResponseController(w)}
	push := s.o.Policies.PushDataSet
	if r.URL.Query().Get("values") == "true" {
		push = s.o.Policies.PushDataSetValues
	}
	if r.URL.Query().Get("encoding") == client.StoredEncoding {
		push = func(ctx context.Context, name string, object io.Reader, _ string) (policies.DataSet, error) {
			return s.o.Policies.RestoreDataSet(ctx, name, object)
		}
	}
	d, err := push(ctx, r.PathValue("dataset"), keys, r.URL.Query().Get("encoding"))
	if err != nil {
		_, _ = io.Copy(io.Discard, keys) // a client that is still sending would miss the response
		return err
	}
	auditRequest(r, map[string]any{"version": d.Version, "keys": d.Keys})
	return writeJSON(w, http.StatusCreated, s.dataSetOf(d))
}

type dataSetMatch struct {
	Version string `json:"version"` // NAME@VERSION, or empty
}

// matchDataSet compares the request body with the newest version of a data set.
func (s *Server) matchDataSet(w http.ResponseWriter, r *http.Request) error {
	ctx, done := s.longRequestContext(r)
	defer done()
	keys, q, name := &longBody{ctx, r.Body, http.NewResponseController(w)}, r.URL.Query(), r.PathValue("dataset")
	version, err := s.o.Policies.MatchDataSet(ctx, name, keys, q.Get("encoding"), q.Get("values") == "true")
	_, _ = io.Copy(io.Discard, keys) // a client that is still sending would miss the response
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, dataSetMatch{version})
}

// longBody reads a request body that may take any time, as long as it makes progress.
type longBody struct {
	ctx        context.Context
	body       io.Reader
	connection *http.ResponseController
}

func (b *longBody) Read(p []byte) (int, error) {
	if b.ctx.Err() != nil {
		return 0, context.Cause(b.ctx)
	}
	_ = b.connection.SetReadDeadline(time.Now().Add(readTimeout)) // fails only for a test's recorder
	n, err := b.body.Read(p)
	if errors.Is(err, io.EOF) {
		_ = b.connection.SetReadDeadline(time.Time{}) // its expiry would cancel the request
	}
	return n, err
}

func (s *Server) listDataSets(w http.ResponseWriter, r *http.Request) error {
	all, err := s.o.Policies.DataSets(r.Context())
	if err != nil {
		return err
	}
	out := []client.DataSet{}
	for _, d := range all {
		out = append(out, s.dataSetOf(d))
	}
	return writeJSON(w, http.StatusOK, dataSetList{out})
}

func (s *Server) dataSetOf(d policies.DataSet) client.DataSet {
	out := client.DataSet{
		Name: d.Name, Version: d.Version, Keys: d.Keys, Bytes: d.Bytes, PushedAt: d.PushedAt.UTC(), Values: d.Values,
		Topics: []string{}, ShadowTopics: []string{}, RollbackTopics: []string{},
	}
	for _, t := range s.o.Broker.Catalog().Topics() {
		active, shadow, previous := s.o.Broker.CompactionPolicyOf(t)
		switch retention, before := s.o.Broker.PolicyOf(t); d.String() {
		case active.DataSet, retention.DataSet:
			out.Topics = append(out.Topics, t.Name)
		case shadow.DataSet, s.o.Broker.ShadowOf(t).DataSet:
			out.ShadowTopics = append(out.ShadowTopics, t.Name)
		case previous.DataSet, before.DataSet:
			out.RollbackTopics = append(out.RollbackTopics, t.Name)
		}
	}
	return out
}

func (s *Server) deleteDataSet(w http.ResponseWriter, r *http.Request) error {
	if err := s.o.Broker.DeleteDataSet(r.Context(), r.PathValue("dataset")); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}
