package admin

import (
	"net/http"
	"slices"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
)

// mapResolution is the number of segments up to which a tier map lists each one separately.
const mapResolution = 64

// tierMap places the tiers of a partition on its offset axis. Only Spans depends on the requested
// range.
type tierMap struct {
	Leader        int32                `json:"leader"`
	Phase         string               `json:"phase"`
	LogStart      int64                `json:"log_start"`
	RemoteEnd     int64                `json:"remote_end"`
	LastStable    int64                `json:"last_stable"`
	HighWatermark int64                `json:"high_watermark"`
	LogEnd        int64                `json:"log_end"`
	Seal          int64                `json:"seal"`      // -1 unless sealed
	WALStart      int64                `json:"wal_start"` // -1 unless sealed
	WALBytes      int64                `json:"wal_bytes"`
	WALError      string               `json:"wal_error"` // why consolidation or pruning is stalled
	LocalBytes    int64                `json:"local_bytes"`
	RemoteBytes   int64                `json:"remote_bytes"`
	DiskOnlyBytes int64                `json:"disk_only_bytes"`
	Epochs        []client.EpochStart  `json:"epochs"`
	Lost          []client.OffsetRange `json:"lost"`
	Spans         []segmentSpan        `json:"spans"`
	Retention     []string             `json:"retention"` // the next retention actions
}

// segmentSpan is a run of adjacent segments with the same tier and state. Key, Epochs and Why
// describe the first one.
type segmentSpan struct {
	client.Segment
	Count int `json:"count"`
}

func (s *Server) getTierMap(w http.ResponseWriter, r *http.Request) error {
	from, to, err := queryRange(r)
	if err != nil {
		return err
	}
	o, index, err := s.owner(r)
	if err != nil {
		return err
	}
	t, err := s.topic(r)
	if err != nil {
		return err
	}
	if int(index) >= len(t.Partitions) {
		return tiers.E(tiers.UnknownTopicOrPartition, "find partition", t.Name, "the topic was recreated without partition %d during the request", index)
	}
	x, err := s.o.Broker.Explain(r.Context(), t.Name, index)
	if err != nil {
		return err
	}
	p, v := t.Partitions[index], o.View()
	out := tierMap{
		Leader: int32(p.Leader), Phase: p.Seal.Phase.String(), Seal: -1, WALStart: -1, WALBytes: v.WAL.Bytes, WALError: message(v.WAL.Err),
		LastStable: int64(v.LastStable),
		LogStart:   int64(v.LogStart), RemoteEnd: int64(v.RemoteEnd), HighWatermark: int64(v.HighWatermark), LogEnd: int64(v.LogEnd),
		LocalBytes: x.Sums.Local, RemoteBytes: x.Sums.Remote, DiskOnlyBytes: o.DiskOnly().Bytes,
		Epochs: []client.EpochStart{}, Lost: offsetRanges(p.Seal.Lost), Retention: append([]string{}, x.Next...),
	}
	if p.Seal.Sealed() {
		out.Seal, out.WALStart = int64(p.Seal.Offset), int64(max(v.WAL.Start, v.LogStart, p.Seal.Offset))
	}
	for _, e := range v.Lineage {
		out.Epochs = append(out.Epochs, client.EpochStart{Epoch: int32(e.Epoch), Start: int64(e.Start)})
	}
	segments := make([]client.Segment, len(x.Segments))
	for i, seg := range x.Segments {
		segments[i] = segmentOf(seg)
	}
	out.Spans = mergeSegments(slices.DeleteFunc(withDamage(segments, o.Damage()), func(seg client.Segment) bool {
		return max(seg.Base, from) >= min(seg.Next, to)
	}))
	return writeJSON(w, http.StatusOK, out)
}

// mergeSegments reduces segments, sorted by base offset, to about mapResolution spans. It never
// merges across a gap or a change of tier or state, so those stay visible at every scale.
func mergeSegments(segments []client.Segment) []segmentSpan {
	type kind struct{ tier, state string }
	perSpan := (len(segments) + mapResolution - 1) / mapResolution
	spans, last := []segmentSpan{}, map[kind]int{}
	for _, seg := range segments {
		k := kind{seg.Tier, seg.State}
		if i, ok := last[k]; ok && spans[i].Next == seg.Base && spans[i].Count < perSpan {
			span := &spans[i]
			span.Next, span.MaxTimestamp = seg.Next, max(span.MaxTimestamp, seg.MaxTimestamp)
			span.Bytes += seg.Bytes
			span.Count++
			continue
		}
		last[k] = len(spans)
		spans = append(spans, segmentSpan{seg, 1})
	}
	return spans
}
