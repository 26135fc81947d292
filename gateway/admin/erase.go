package admin

import (
	"io"
	"net/http"
	"strconv"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/dataset"
	"github.com/strandline-io/strandline/gateway/internal/erase"
	"github.com/strandline-io/strandline/tiers"
)

const opErase = "erase from"

func (s *Server) eraseRoutes() []route {
	const start = "POST " + topicPath + "/erase?dry_run=boolean&confirm=boolean&prefix=boolean&matches=boolean&encoding"
	return []route{
		{start, scopeAdmin, s.startErase, "Erase records", keyFile, responses{200: client.Erase{}, 202: client.Erase{}}},
		{"GET " + topicPath + "/erase", scopeRead, s.listErases, "List erase requests", nil, returns(client.Erases{})},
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
		keys, dryRun, err = s.readErase(r, body)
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

func (s *Server) readErase(r *http.Request, body io.Reader) (keys erase.Keys, dryRun bool, err error) {
	topic, query := r.PathValue("topic"), r.URL.Query()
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
				"unknown query parameter; use dry_run, confirm, prefix, matches or encoding")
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
