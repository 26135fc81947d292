package admin

import (
	"cmp"
	"math"
	"net/http"
	"slices"
	"strconv"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/console"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/tiers"
)

// consoleRoutes serve the web console. Its files are public, because they contain no data and a
// browser cannot send a token before it has loaded them.
func (s *Server) consoleRoutes() []route {
	return []route{
		{"GET /{$}", scopePublic, getConsoleFile, "Open console", nil, returns(mediaType("text/html"))},
		{"GET /console/{file}", scopePublic, getConsoleFile, "Get console file", nil, returns(mediaType("*/*"))},
		{"GET " + partitionPath + "/map?from=integer&to=integer", scopeRead, s.getTierMap, "Get tier map", nil, returns(tierMap{})},
		{"GET " + topicPath + "/consumers?from=integer&to=integer", scopeRead, s.listConsumers, "List consumer positions", nil, returns(consumerList{})},
	}
}

func getConsoleFile(w http.ResponseWriter, r *http.Request) error {
	content, ok := console.File(cmp.Or(r.PathValue("file"), console.Index), w.Header())
	if !ok {
		return problem{http.StatusNotFound, "not found", "the console has no such file"}
	}
	write(w, http.StatusOK, content)
	return nil
}

type (
	consumerList struct {
		Consumers []consumerPosition `json:"consumers"`
	}
	consumerPosition struct {
		Group     string `json:"group"`
		Partition int32  `json:"partition"`
		Committed int64  `json:"committed"`
	}
)

// listConsumers returns the committed offsets in a range of partitions.
func (s *Server) listConsumers(w http.ResponseWriter, r *http.Request) error {
	t, err := s.topic(r)
	if err != nil {
		return err
	}
	from, to, err := queryRange(r)
	if err != nil {
		return err
	}
	commits, err := s.o.Groups.TopicOffsets(r.Context(), t.ID, from, to)
	if err != nil {
		return err
	}
	undurable, err := s.o.Transactions.Undurable(r.Context(), func(group string) bool {
		return slices.ContainsFunc(commits, func(c control.OffsetCommit) bool { return c.Group == group })
	})
	if err != nil {
		return err
	}
	out := consumerList{[]consumerPosition{}}
	for _, c := range commits {
		same := func(o txnstate.Offset) bool { return o.Partition() == c.Partition && string(o.Group) == c.Group }
		if !slices.ContainsFunc(undurable, same) {
			out.Consumers = append(out.Consumers, consumerPosition{c.Group, c.Partition.Index, int64(c.Offset)})
		}
	}
	return writeJSON(w, http.StatusOK, out)
}

// queryRange returns the half-open range of the optional parameters from and to.
func queryRange(r *http.Request) (from, to int64, err error) {
	q := r.URL.Query()
	from, fromErr := strconv.ParseInt(cmp.Or(q.Get("from"), "0"), 10, 64)
	to, toErr := strconv.ParseInt(cmp.Or(q.Get("to"), strconv.FormatInt(math.MaxInt64, 10)), 10, 64)
	if fromErr != nil || toErr != nil || from < 0 || to <= from {
		return 0, 0, tiers.E(tiers.InvalidRequest, "read range", "", "invalid offset range from=%q, to=%q; use integers with 0 <= from < to", q.Get("from"), q.Get("to"))
	}
	return from, to, nil
}
