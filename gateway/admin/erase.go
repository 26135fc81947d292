package admin

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/dataset"
	"github.com/strandline-io/strandline/gateway/internal/erase"
	"github.com/strandline-io/strandline/tiers"
)

const opErase = "erase from"

func (s *Server) eraseRoutes() []route {
	const (
		options = "?dry_run=boolean&confirm=boolean&prefix=boolean&matches=boolean&encoding" +
			"&literal=boolean&cells=boolean"
		start = "POST " + topicPath + "/erase" + options
		group = "POST /v1/erase" + options + "&target=array&accept_undecodable=boolean&ignore_case=boolean&dismiss=array"
	)
	receipt := responses{200: client.EraseReceipt{}, 202: client.EraseReceipt{}}
	return []route{
		{start, scopeAdmin, s.startErase, "Erase records", keyFile, responses{200: client.Erase{}, 202: client.Erase{}}},
		{"GET " + topicPath + "/erase", scopeRead, s.listErases, "List erase requests", nil, returns(client.Erases{})},
		{group, scopeAdmin, s.eraseTopics, "Erase from topics", keyFile, receipt},
		{"GET /v1/erase?id", scopeRead, s.listReceipts, "List erase receipts", nil, returns(client.EraseReceipts{})},
		{"POST /v1/erase/settle?id", scopeAdmin, s.settleErase, "Settle erase request", nil, noContent()},
	}
}

// startErase makes a request for the keys of one topic, which has no receipt.
func (s *Server) startErase(w http.ResponseWriter, r *http.Request) error {
	receipt, status, err := s.submitErase(w, r, r.PathValue("topic"))
	if err != nil {
		return err
	}
	out := receipt.Topics[0]
	out.UnmatchedKeys, out.Matches = receipt.UnmatchedKeys, receipt.Matches
	return writeJSON(w, status, out)
}

// eraseTopics makes a request that has a receipt.
func (s *Server) eraseTopics(w http.ResponseWriter, r *http.Request) error {
	receipt, status, err := s.submitErase(w, r, "")
	if err != nil {
		return err
	}
	return writeJSON(w, status, receipt)
}

// submitErase takes the keys from the request body, so that neither the audit log nor a proxy sees them.
// Without a topic, the query has the targets.
func (s *Server) submitErase(w http.ResponseWriter, r *http.Request, topic string) (client.EraseReceipt, int, error) {
	ctx, done := s.longRequestContext(r)
	defer done()
	body := &longBody{ctx, r.Body, http.NewResponseController(w)}
	order, err := readOrder(topic, r.URL.Query(), body)
	if s.o.Erase == nil {
		err = errNoErase(cmp.Or(topic, anyTopics))
	}
	if err != nil {
		_, _ = io.Copy(io.Discard, body) // a client that is still sending would miss the response
		return client.EraseReceipt{}, 0, err
	}
	order.RequestedBy = stateOf(r).grant.Principal
	out, err := s.o.Erase.Submit(ctx, order)
	auditRequest(r, map[string]any{"id": out.ID, "keys": order.List.Set.Len()})
	if order.DryRun {
		return out, http.StatusOK, err
	}
	return out, http.StatusAccepted, err
}

// anyTopics stands for the topic in the errors of a request that can have several.
const anyTopics = "topics"

func readOrder(topic string, query url.Values, body io.Reader) (o erase.Order, _ error) {
	if topic != "" {
		o.Single, o.Targets = true, []client.EraseTarget{{Topic: topic}}
	}
	topic = cmp.Or(topic, anyTopics)
	flags, err := readEraseFlags(query, o.Single)
	if err != nil {
		return o, invalidErase(topic, err.Error())
	}
	for _, text := range query["target"] {
		target, err := client.ParseEraseTarget(text)
		if err != nil {
			return o, invalidErase(topic, err.Error())
		}
		target.IgnoreCase = target.IgnoreCase || flags["ignore_case"]
		o.Targets = append(o.Targets, target)
	}
	o.DryRun, o.AcceptUndecodable, o.Dismiss = flags["dry_run"], flags["accept_undecodable"], query["dismiss"]
	ignoreCase := slices.ContainsFunc(o.Targets, func(t client.EraseTarget) bool { return t.IgnoreCase })
	if flags["prefix"] && ignoreCase {
		return o, invalidErase(topic, "ignoring case requires a list of keys, not a prefix")
	}
	if flags["prefix"] {
		o.List, err = readPrefix(topic, body, query.Get("encoding"))
		return o, err
	}
	o.List, err = erase.ReadList(body, erase.ListOptions{
		Encoding: dataset.Encoding(query.Get("encoding")),
		Matches:  flags["matches"], Literal: flags["literal"], Cells: flags["cells"], IgnoreCase: ignoreCase,
	})
	return o, err
}

func (s *Server) settleErase(w http.ResponseWriter, r *http.Request) error {
	if s.o.Erase == nil {
		return errNoErase(anyTopics)
	}
	id := r.URL.Query().Get("id")
	auditRequest(r, map[string]any{"id": id})
	if err := s.o.Erase.Settle(r.Context(), id); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (s *Server) listReceipts(w http.ResponseWriter, r *http.Request) error {
	if s.o.Erase == nil {
		return errNoErase(anyTopics)
	}
	all, err := s.o.Erase.Receipts(r.Context())
	if err != nil {
		return err
	}
	if query := r.URL.Query(); query.Has("id") {
		all = slices.DeleteFunc(all, func(e client.EraseReceipt) bool { return e.ID != query.Get("id") })
		if len(all) == 0 {
			return problem{http.StatusNotFound, "not found", "no erase request with a receipt has this ID"}
		}
	}
	return writeJSON(w, http.StatusOK, client.EraseReceipts{Requests: all})
}

func readEraseFlags(query url.Values, single bool) (flags map[string]bool, err error) {
	booleans, others := []string{"dry_run", "confirm", "prefix", "matches", "literal", "cells"}, []string{"encoding"}
	if !single {
		booleans, others = append(booleans, "accept_undecodable", "ignore_case"), append(others, "target", "dismiss")
	}
	flags = map[string]bool{}
	for name := range query {
		if slices.Contains(others, name) || name == "accept_undecodable" && query.Get(name) == "" {
			continue
		}
		if !slices.Contains(booleans, name) {
			return nil, errors.New("unknown query parameter; /v1/openapi.json lists those of this route")
		}
		if flags[name], err = strconv.ParseBool(query.Get(name)); err != nil {
			return nil, errors.New(name + " must be true or false; the body has the keys or the prefix")
		}
	}
	switch {
	case flags["dry_run"] == flags["confirm"]:
		return nil, errors.New("set either dry_run=true to count the records, or confirm=true to erase them")
	case flags["prefix"] && flags["matches"]:
		return nil, errors.New("matches=true requires a list of keys, not a prefix")
	}
	return flags, nil
}

func readPrefix(topic string, body io.Reader, encoding string) (erase.List, error) {
	prefix, err := io.ReadAll(io.LimitReader(body, maxBody)) // more than any valid prefix
	if err != nil {
		return erase.List{}, tiers.E(tiers.InvalidRequest, opErase, topic, "read the key prefix: %w", err)
	}
	if prefix, err = human.KeyPrefix(prefix, encoding); err != nil {
		return erase.List{}, invalidErase(topic, err.Error())
	}
	return erase.Prefix(prefix, dataset.Encoding(encoding)), nil
}

func invalidErase(topic, why string) error {
	return tiers.E(tiers.InvalidRequest, opErase, topic, "%s", why)
}

func errNoErase(topic string) error {
	return tiers.E(tiers.InvalidConfig, opErase, topic, "the control database does not support erase requests")
}

// listErases also lists the requests of a deleted topic.
func (s *Server) listErases(w http.ResponseWriter, r *http.Request) error {
	if s.o.Erase == nil {
		return errNoErase(r.PathValue("topic"))
	}
	all, err := s.o.Erase.List(r.Context(), r.PathValue("topic"))
	if err == nil && len(all) == 0 {
		_, err = s.topic(r)
	}
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, client.Erases{Requests: all})
}
