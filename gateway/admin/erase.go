package admin

import (
	"cmp"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/dataset"
	"github.com/strandline-io/strandline/gateway/internal/erase"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
)

const opErase = "erase from"

func (s *Server) eraseRoutes() []route {
	const (
		options = "?dry_run=boolean&confirm=boolean&prefix=boolean&matches=boolean&encoding"
		start   = "POST " + topicPath + "/erase" + options
		group   = "POST /v1/erase" + options + "&target=array&accept_undecodable=boolean"
	)
	receipt := responses{200: client.EraseReceipt{}, 202: client.EraseReceipt{}}
	return []route{
		{start, scopeAdmin, s.startErase, "Erase records", keyFile, responses{200: client.Erase{}, 202: client.Erase{}}},
		{"GET " + topicPath + "/erase", scopeRead, s.listErases, "List erase requests", nil, returns(client.Erases{})},
		{group, scopeAdmin, s.eraseTopics, "Erase from topics", keyFile, receipt},
		{"GET /v1/erase?id", scopeRead, s.listReceipts, "List erase receipts", nil, returns(client.EraseReceipts{})},
	}
}

// startErase takes the keys from the request body, so that neither the audit log nor a proxy sees them.
func (s *Server) startErase(w http.ResponseWriter, r *http.Request) error {
	ctx, done := s.longRequestContext(r)
	defer done()
	body := &longBody{ctx, r.Body, http.NewResponseController(w)}
	t, err := s.topic(r)
	var keys erase.Keys
	var dryRun bool
	if err == nil {
		keys, dryRun, err = s.readErase(r.PathValue("topic"), r.URL.Query(), body)
	}
	if err != nil {
		_, _ = io.Copy(io.Discard, body) // a client that is still sending would miss the response
		return err
	}
	run, status := s.o.Erase.Start, http.StatusAccepted
	if dryRun {
		run, status = s.o.Erase.Count, http.StatusOK
	}
	out, err := run(ctx, t, keys)
	if auditRequest(r, map[string]any{"id": out.ID, "keys": keys.Set.Len()}); err != nil {
		return err
	}
	return writeJSON(w, status, out)
}

// eraseTopics is startErase for a request that has a receipt.
func (s *Server) eraseTopics(w http.ResponseWriter, r *http.Request) error {
	ctx, done := s.longRequestContext(r)
	defer done()
	body := &longBody{ctx, r.Body, http.NewResponseController(w)}
	order, dryRun, err := s.readOrder(r, body)
	if err != nil {
		_, _ = io.Copy(io.Discard, body) // a client that is still sending would miss the response
		return err
	}
	run, status := s.o.Erase.StartGroup, http.StatusAccepted
	if dryRun {
		run, status = s.o.Erase.CountGroup, http.StatusOK
	}
	out, err := run(ctx, order)
	auditRequest(r, map[string]any{"id": out.ID, "keys": order.Keys.Set.Len()})
	if err != nil {
		return err
	}
	return writeJSON(w, status, out)
}

// anyTopics stands for the topic in the errors of a request that can have several.
const anyTopics = "topics"

func (s *Server) readOrder(r *http.Request, body io.Reader) (o erase.Order, dryRun bool, err error) {
	query := r.URL.Query()
	for _, text := range query["target"] {
		target, err := client.ParseEraseTarget(text)
		if err != nil {
			return o, false, invalidErase(anyTopics, err.Error())
		}
		o.Targets = append(o.Targets, target)
	}
	if o.AcceptUndecodable, err = strconv.ParseBool(cmp.Or(query.Get("accept_undecodable"), "false")); err != nil {
		return o, false, invalidErase(anyTopics, "accept_undecodable must be true or false")
	}
	query.Del("target")
	query.Del("accept_undecodable")
	o.RequestedBy = stateOf(r).grant.Principal
	o.Keys, dryRun, err = s.readErase(anyTopics, query, body)
	return o, dryRun, err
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

func (s *Server) readErase(topic string, query url.Values, body io.Reader) (keys erase.Keys, dryRun bool, err error) {
	flags := map[string]bool{}
	for name := range query {
		switch name {
		case "encoding":
		case "dry_run", "confirm", "prefix", "matches":
			if flags[name], err = strconv.ParseBool(query.Get(name)); err != nil {
				return keys, false, invalidErase(topic, name+" must be true or false; the body has the keys or the prefix")
			}
		default:
			return keys, false, invalidErase(topic,
				"unknown query parameter; /v1/openapi.json lists those of this route")
		}
	}
	switch {
	case s.o.Erase == nil:
		err = errNoErase(topic)
	case flags["dry_run"] == flags["confirm"]:
		err = invalidErase(topic, "set either dry_run=true to count the records, or confirm=true to erase them")
	case flags["prefix"] && flags["matches"]:
		err = invalidErase(topic, "matches=true requires a list of keys, not a prefix")
	case flags["prefix"]:
		keys, err = readPrefix(topic, body, query.Get("encoding"))
	case flags["matches"]:
		keys.Set, keys.Order, err = dataset.ParseInOrder(body, dataset.Encoding(query.Get("encoding")))
	default:
		keys.Set, err = dataset.Parse(body, dataset.Encoding(query.Get("encoding")))
	}
	if err == nil && s.o.Broker.Format().Level() >= format.ListSpelling {
		keys.Set = keys.Set.Spelled(dataset.Encoding(query.Get("encoding")))
	}
	return keys, flags["dry_run"], err
}

func readPrefix(topic string, body io.Reader, encoding string) (erase.Keys, error) {
	prefix, err := io.ReadAll(io.LimitReader(body, maxBody)) // more than any valid prefix
	if err != nil {
		return erase.Keys{}, tiers.E(tiers.InvalidRequest, opErase, topic, "read the key prefix: %w", err)
	}
	if prefix, err = human.KeyPrefix(prefix, encoding); err != nil {
		return erase.Keys{}, invalidErase(topic, err.Error())
	}
	return erase.Prefix(prefix), nil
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
