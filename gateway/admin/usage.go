package admin

import (
	"context"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// setSizes sets the size and the number of offsets of each topic in the corresponding element of out.
func (s *Server) setSizes(ctx context.Context, topics []control.Topic, out []client.Topic) {
	sizes := map[string]*client.TopicSize{}
	for i, t := range topics {
		out[i].Size = &client.TopicSize{}
		sizes[t.Name] = out[i].Size
	}
	partitions := broker.PartitionsOf(topics...)
	statuses, errs := s.o.Broker.Statuses(ctx, partitions)
	offsets := map[string]int64{}
	for i, st := range statuses {
		size := sizes[partitions[i].Topic]
		if errs[i] != nil || st.TotalBytes < 0 {
			size.Unavailable++
			continue
		}
		size.LocalBytes += st.LocalBytes
		size.RemoteBytes += st.RemoteBytes
		size.EndOffsets += int64(st.Marks.HighWatermark)
		size.TotalBytes += st.TotalBytes
		size.DiskOnlyBytes += st.DiskOnlyBytes
		offsets[partitions[i].Topic] += max(0, int64(st.Marks.HighWatermark-st.Marks.LogStart))
	}
	for i, t := range topics {
		if out[i].Size.Unavailable == 0 {
			out[i].Offsets = new(offsets[t.Name])
		}
	}
}

// localGroupsWithLag is localGroups with each group's total lag.
func (s *Server) localGroupsWithLag(ctx context.Context, _ tiers.NodeID) ([]client.Group, error) {
	listed, err := s.o.Groups.List(ctx)
	if err != nil {
		return nil, err
	}
	lags, err := s.o.Transactions.Lags(ctx, s.o.Groups, listed)
	out := make([]client.Group, len(listed))
	for i, g := range listed {
		out[i] = groupOf(g)
		out[i].Lag = new(totalLag(lags[g.ID]))
	}
	return out, err
}

func totalLag(byTopic map[string]int64) (sum int64) {
	if len(byTopic) == 0 {
		return -1
	}
	for _, lag := range byTopic {
		if lag < 0 {
			return -1
		}
		sum += lag
	}
	return sum
}
