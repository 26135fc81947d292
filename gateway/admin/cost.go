package admin

// GET /v1/cost reports the requests made to the bucket and their cost.

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// noBucket is the error of operations that require a bucket.
func noBucket() error {
	return problem{http.StatusConflict, "no bucket", "this node has no bucket, so it has no bucket costs or limits"}
}

func (s *Server) getCost(w http.ResponseWriter, r *http.Request) error {
	if s.o.Gate == nil {
		return noBucket()
	}
	stored, err := s.o.Broker.Stored(r.Context())
	if err != nil {
		return err
	}
	stored.Trash = s.o.Undo.Bytes(r.Context())
	traffic, errs := onEveryNode(r.Context(), s, s.peers.traffic)
	if err := cmp.Or(errs...); err != nil {
		return err
	}
	out := costOf(s.o.Gate.Meter().Tally(), stored, s.o.Broker.Catalog().Topics(), s.o.Prices, time.Now())
	for _, other := range traffic[1:] {
		addTraffic(&out, other)
	}
	return writeJSON(w, http.StatusOK, out)
}

// localTraffic returns the cost of this node's requests, without storage.
func (s *Server) localTraffic(context.Context, tiers.NodeID) (client.Cost, error) {
	return costOf(s.o.Gate.Meter().Tally(), broker.Stored{}, s.o.Broker.Catalog().Topics(), s.o.Prices, time.Now()), nil
}

// addTraffic adds the requests that another node has made since it started.
func addTraffic(sum *client.Cost, other client.Cost) {
	add := func(to *client.CostLine, l client.CostLine) {
		to.Writes, to.Reads, to.Deletes, to.Refused = to.Writes+l.Writes, to.Reads+l.Reads, to.Deletes+l.Deletes, to.Refused+l.Refused
		to.BytesUp, to.BytesDown, to.Requests, to.Egress = to.BytesUp+l.BytesUp, to.BytesDown+l.BytesDown, to.Requests+l.Requests, to.Egress+l.Egress
		if to.Projected24h == nil || l.Projected24h == nil {
			to.Projected24h, to.Projected30d = nil, nil
		} else {
			to.Projected24h, to.Projected30d = new(*to.Projected24h+*l.Projected24h), new(*to.Projected30d+*l.Projected30d)
		}
	}
	byID := make(map[string]client.CostLine, len(other.Topics))
	for _, l := range other.Topics {
		byID[l.ID] = l
	}
	for i := range sum.Topics {
		add(&sum.Topics[i], byID[sum.Topics[i].ID])
	}
	sortByCost(sum.Topics)
	add(&sum.Cluster, other.Cluster)
	add(&sum.WAL, other.WAL)
	add(&sum.Deleted, other.Deleted)
	add(&sum.Total, other.Total)
}

// costOf prices the bucket traffic and storage.
func costOf(t remote.Tally, stored broker.Stored, topics []control.Topic, p remote.Prices, now time.Time) client.Cost {
	up := now.Sub(t.Since)
	out := client.Cost{
		Since: t.Since.UTC(), Seconds: up.Seconds(), Topics: []client.CostLine{},
		Prices: client.Prices{
			PutPerMillion: p.WritesPerMillion, GetPerMillion: p.ReadsPerMillion, StorageGiBMonth: p.StorageGiBMonth,
			EgressGiB: p.EgressGiB, Currency: p.Currency,
		},
	}
	bytes := stored.Deleted + stored.WAL + stored.Trash
	for _, topic := range topics {
		line := costLine(t.Topics[topic.ID], stored.Topics[topic.ID], p, up)
		line.Topic, line.ID = topic.Name, topic.ID.String()
		out.Topics = append(out.Topics, line)
		bytes += stored.Topics[topic.ID]
	}
	sortByCost(out.Topics)
	out.Cluster = costLine(t.Cluster, stored.WAL, p, up)
	out.WAL = costLine(t.WAL, stored.WAL, p, up)
	out.Deleted = costLine(t.Deleted, stored.Deleted, p, up)
	out.Trash = costLine(remote.Counts{}, stored.Trash, p, up)
	out.Total = costLine(t.Total(), bytes, p, up)
	return out
}

func sortByCost(lines []client.CostLine) {
	slices.SortStableFunc(lines, func(a, b client.CostLine) int {
		return cmp.Or(cmp.Compare(b.Requests+b.Egress+b.Storage, a.Requests+a.Egress+a.Storage), cmp.Compare(a.Topic, b.Topic))
	})
}

// minProjectionUptime is the uptime required for a cost projection. Before that, the requests made
// at startup would dominate it.
const minProjectionUptime = time.Hour

func costLine(c remote.Counts, stored int64, p remote.Prices, up time.Duration) client.CostLine {
	line := client.CostLine{
		Writes: c.Writes, Reads: c.Reads, Deletes: c.Deletes, Refused: c.Refused, BytesUp: c.BytesUp, BytesDown: c.BytesDown,
		StoredBytes: stored, Requests: p.OfRequests(c), Egress: p.OfEgress(c), Storage: p.OfStorage(stored),
	}
	if up < minProjectionUptime {
		return line
	}
	const day = 24 * time.Hour
	perDay := (line.Requests+line.Egress)*float64(day)/float64(up) + line.Storage/30
	perMonth := 30 * perDay
	line.Projected24h, line.Projected30d = &perDay, &perMonth
	return line
}
