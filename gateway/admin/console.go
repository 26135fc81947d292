package admin

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"slices"
	"strconv"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/groups"
	"github.com/strandline-io/strandline/gateway/internal/console"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/tiers"
)

// consoleRoutes serve the web console. Its files are public, because they contain no data and a
// browser cannot send a token before it has loaded them.
func (s *Server) consoleRoutes() []route {
	const consumers = "GET " + topicPath + "/consumers?from=integer&to=integer&lag=boolean"
	return []route{
		{"GET /{$}", scopePublic, getConsoleFile, "Open console", nil, returns(mediaType("text/html"))},
		{"GET /console/{file}", scopePublic, getConsoleFile, "Get console file", nil, returns(mediaType("*/*"))},
		{"GET " + partitionPath + "/map?from=integer&to=integer", scopeRead, s.getTierMap, "Get tier map", nil, returns(tierMap{})},
		{consumers, scopeRead, s.listConsumers, "List consumer positions", nil, returns(consumerList{})},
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
		Lag       *int64 `json:"lag,omitempty"` // only with lag=true; -1 if unknown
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
	out, withLag := consumerList{[]consumerPosition{}}, r.URL.Query().Get("lag") == "true"
	for _, c := range commits {
		same := func(o txnstate.Offset) bool { return o.Partition() == c.Partition && string(o.Group) == c.Group }
		p := consumerPosition{Group: c.Group, Partition: c.Partition.Index, Committed: int64(c.Offset)}
		switch hidden := slices.ContainsFunc(undurable, same); {
		case hidden && withLag: // without this position, the group's total would seem known
			p.Committed = int64(tiers.NoOffset)
		case hidden, withLag && c.Offset < 0:
			continue
		}
		out.Consumers = append(out.Consumers, p)
	}
	if withLag {
		s.setLags(r.Context(), t, out.Consumers)
	}
	return writeJSON(w, http.StatusOK, out)
}

// setLags sets the lag of positions in t, with one request to each leader.
func (s *Server) setLags(ctx context.Context, t control.Topic, positions []consumerPosition) {
	index := map[int32]int{}
	var partitions []tiers.TopicPartition
	for _, p := range positions {
		if _, seen := index[p.Partition]; !seen {
			index[p.Partition] = len(partitions)
			partitions = append(partitions, tiers.TopicPartition{Topic: t.Name, Partition: p.Partition})
		}
	}
	statuses, errs := s.o.Broker.Statuses(ctx, partitions)
	for i, p := range positions {
		progress := groups.Progress{Committed: tiers.Offset(p.Committed), End: tiers.NoOffset}
		if k := index[p.Partition]; errs[k] == nil {
			progress.LogStart, progress.End = statuses[k].Marks.LogStart, statuses[k].Marks.HighWatermark
		}
		positions[i].Lag = new(progress.Lag())
	}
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
