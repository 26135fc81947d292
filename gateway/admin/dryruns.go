package admin

// The dry runs of the routes that have no parameter for one. Each is a route of its own, because an earlier release
// would ignore a new parameter and make the change. It runs on the node that would act, and shares the code that
// decides with its action.

import (
	"net/http"
	"strconv"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
)

func (s *Server) dryRunRoutes() []route {
	const (
		topic    = "GET " + topicPath + "/deletion-preview"
		group    = "GET /v1/groups/{group}/deletion-preview"
		offsets  = "GET /v1/groups/{group}/offsets/deletion-preview?topic=array"
		user     = "GET /v1/users/{user}/deletion-preview"
		level    = "GET /v1/cluster/format-level/preview?level=integer"
		push     = "POST /v1/policies/preview?signature&settings&replace=boolean"
		override = "POST " + topicPath + "/switch/preview"
	)
	overridden := returns(client.OverridePreview{})
	return []route{
		{topic, scopeRead, verdictOf(s.checkDeleteTopic), "Preview topic deletion", nil, noContent()},
		{group, scopeRead, verdictOf(s.checkDeleteGroup), "Preview group deletion", nil, noContent()},
		{offsets, scopeRead, verdictOf(s.checkDeleteOffsets), "Preview offset deletion", nil, noContent()},
		{user, scopeRead, verdictOf(s.checkDeleteUser), "Preview user deletion", nil, noContent()},
		{level, scopeRead, verdictOf(s.checkRaise), "Preview format level", nil, noContent()},
		{push, scopeAdmin, verdictOf(s.checkPush), "Preview policy push", wasmModule, noContent()},
		{override, scopeAdmin, s.previewOverride, "Preview switch override", client.Switch{}, overridden},
	}
}

// verdictOf returns a handler that responds with the error of check, or else without content.
func verdictOf(check func(*http.Request) error) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		if err := check(r); err != nil {
			return err
		}
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
}

func (s *Server) checkDeleteTopic(r *http.Request) error {
	t, err := s.topic(r)
	if err != nil {
		return err
	}
	return s.o.Broker.CheckDeleteTopic(t)
}

func (s *Server) checkDeleteGroup(r *http.Request) error {
	return s.o.Groups.CheckDelete(r.Context(), r.PathValue("group"))
}

func (s *Server) checkDeleteOffsets(r *http.Request) error {
	return s.withOffsets(r, s.o.Groups.CheckDeleteOffsets)
}

func (s *Server) checkDeleteUser(r *http.Request) error {
	return s.o.Users.CheckDelete(r.Context(), r.PathValue("user"))
}

func (s *Server) checkRaise(r *http.Request) error {
	level, err := strconv.Atoi(r.URL.Query().Get("level"))
	if err != nil {
		return tiers.E(tiers.InvalidRequest, opRaise, "", "the parameter level must be a number")
	}
	gate := s.o.Broker.Format()
	if err := checkRequestedLevel(gate, format.Level(level)); err != nil {
		return err
	}
	return gate.Check(format.Level(level))
}

func (s *Server) checkPush(r *http.Request) error {
	module, err := s.testedModule(r)
	if err != nil {
		return err
	}
	q := r.URL.Query()
	return s.o.Policies.CheckPush(r.Context(), module, q.Get("signature"), q.Get("replace") == "true")
}

func (s *Server) previewOverride(w http.ResponseWriter, r *http.Request) error {
	t, err := s.topic(r)
	if err != nil {
		return err
	}
	var in client.Switch
	if err := readJSON(r, &in, false); err != nil {
		return err
	}
	if action := validAction(in); action != client.SwitchReseal && action != client.SwitchForcePhase2 {
		return tiers.E(tiers.InvalidRequest, "preview override", t.Name, "action must be reseal (with partition, "+
			"offset and accept_loss) or force-phase2 (with partition; optional: accept_loss)")
	}
	discarded, err := s.override(r.Context(), t.Name, in, true)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, client.OverridePreview{Discarded: offsetRanges(discarded)})
}
