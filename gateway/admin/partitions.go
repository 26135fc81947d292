package admin

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// localPartition describes a partition in any state, unless its leader epoch has ended.
func (s *Server) localPartition(ctx context.Context, tp tiers.TopicPartition) (client.Partition, error) {
	t, _ := s.o.Broker.Catalog().Topic(tp.Topic)
	if int(tp.Partition) >= len(t.Partitions) {
		return client.Partition{}, tiers.E(tiers.UnknownTopicOrPartition, "describe", tp.String(), "")
	}
	p := t.Partitions[tp.Partition]
	out := client.Partition{Index: p.Index, State: "online", LeaderEpoch: int32(p.Epoch), HistoryGen: int32(p.Gen)}
	offline := func(err error) (client.Partition, error) {
		if broker.EpochEnded(err) {
			return client.Partition{}, err
		}
		out.State, out.Reason = "offline", err.Error()
		return out, nil
	}
	owner, err := s.o.Broker.Owner(t.Name, p.Index)
	if err != nil {
		return offline(err)
	}
	v := owner.View()
	out.LeaderEpoch = int32(v.Epoch)
	out.LogStart, out.LocalLogStart, out.RemoteEnd = int64(v.LogStart), int64(v.LocalLogStart), int64(v.RemoteEnd)
	out.LastStable, out.HighWatermark, out.LogEnd = int64(v.LastStable), int64(v.HighWatermark), int64(v.LogEnd)
	if v.Err != nil {
		return offline(v.Err)
	}
	segments, err := owner.Segments(ctx)
	if err != nil {
		return offline(err)
	}
	for _, seg := range segments {
		if seg.Tier == "local" || seg.Tier == "both" {
			out.LocalSegments++
		}
		if seg.Tier == "remote" || seg.Tier == "both" {
			out.RemoteSegments++
		}
	}
	var unreadable []string
	for _, d := range owner.Damage() {
		unreadable = append(unreadable, fmt.Sprintf("[%d,%d)", d.From, d.End))
	}
	out.Unreadable = strings.Join(unreadable, ", ")
	if why := s.o.Broker.ReadOnly(); why != nil {
		out.State, out.Reason = "read-only", why.Error()
	}
	sums := s.o.Broker.SumOf(t, segments)
	out.LocalBytes, out.RemoteBytes, out.CopyLagBytes = sums.Local, sums.Remote, sums.CopyLag
	diskOnly := owner.DiskOnly()
	out.DiskOnlyBytes, out.DiskOnlySeconds = diskOnly.Bytes, diskOnly.Age(s.o.Broker.Now()).Seconds()
	if lag := owner.Lag(); lag.Segments > 0 {
		out.CopyLagSeconds = max(0, time.Since(lag.Oldest).Seconds())
	}
	return out, nil
}

// partitionOf returns the partition that the path names.
func (s *Server) partitionOf(r *http.Request) (tiers.TopicPartition, error) {
	t, err := s.topic(r)
	if err != nil {
		return tiers.TopicPartition{}, err
	}
	index, err := strconv.ParseUint(r.PathValue("partition"), 10, 31)
	if err != nil {
		return tiers.TopicPartition{}, tiers.E(tiers.InvalidRequest, "find partition", t.Name, "%q is not a partition number", r.PathValue("partition"))
	}
	if int(index) >= len(t.Partitions) {
		return tiers.TopicPartition{}, tiers.E(tiers.UnknownTopicOrPartition, "find partition", t.Name, "partition %d does not exist; the topic's partition count is %d", index, len(t.Partitions))
	}
	return tiers.TopicPartition{Topic: t.Name, Partition: int32(index)}, nil
}

// owner returns this node's replica of the partition that the path names.
func (s *Server) owner(r *http.Request) (*partition.Owner, int32, error) {
	tp, err := s.partitionOf(r)
	if err != nil {
		return nil, 0, err
	}
	o, err := s.o.Broker.Owner(tp.Topic, tp.Partition)
	return o, tp.Partition, err
}

func (s *Server) listSegments(w http.ResponseWriter, r *http.Request) error {
	o, index, err := s.owner(r)
	if err != nil {
		return err
	}
	topic := o.Identity().Name.Topic
	x, err := s.o.Broker.Explain(r.Context(), topic, index)
	if err != nil {
		return err
	}
	m := x.Marks
	out := client.Segments{Topic: topic, Partition: index, Segments: []client.Segment{}, Summary: client.Summary{
		LogStart: int64(m.LogStart), LocalLogStart: int64(m.LocalLogStart), RemoteEnd: int64(m.RemoteEnd),
		HighWatermark: int64(m.HighWatermark), LogEnd: int64(m.LogEnd),
		LocalBytes: x.Sums.Local, RemoteBytes: x.Sums.Remote, BothBytes: x.Sums.Both, WALBytes: x.Sums.InWAL, TotalBytes: x.Sums.Total(), CopyLagBytes: x.Sums.CopyLag,
		Next: append([]string{}, x.Next...),
	}}
	for _, seg := range x.Segments {
		out.Segments = append(out.Segments, segmentOf(seg))
	}
	out.Segments = withDamage(out.Segments, o.Damage())
	return writeJSON(w, http.StatusOK, out)
}

func segmentOf(s partition.SegmentInfo) client.Segment {
	out := client.Segment{
		Base: int64(s.Base), Next: int64(s.Next), Tier: s.Tier, State: s.State, Bytes: s.Bytes,
		MaxTimestamp: s.MaxTimestamp, Key: s.Key, Why: s.Why, Epochs: []client.EpochStart{},
	}
	for _, e := range s.Epochs {
		out.Epochs = append(out.Epochs, client.EpochStart{Epoch: int32(e.Epoch), Start: int64(e.Start)})
	}
	return out
}

// rollPartition closes the active segment. It always waits: it takes one fsync.
func (s *Server) rollPartition(w http.ResponseWriter, r *http.Request) error {
	o, _, err := s.owner(r)
	if err != nil {
		return err
	}
	var in client.Wait
	if err := readJSON(r, &in, true); err != nil {
		return err
	}
	if err := o.Roll(r.Context()); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// copyPartition uploads the closed segments, synchronously or in the background.
func (s *Server) copyPartition(w http.ResponseWriter, r *http.Request) error {
	o, _, err := s.owner(r)
	if err != nil {
		return err
	}
	return s.inBackground(w, r, o, "upload", (*partition.Owner).CopyAll)
}

// longRequestContext returns a context for a long request. It also ends on shutdown.
func (s *Server) longRequestContext(r *http.Request) (context.Context, func()) {
	ctx, cancel := context.WithCancel(r.Context())
	stop := context.AfterFunc(s.life, cancel)
	return ctx, func() { stop(); cancel() }
}

// inBackground runs task synchronously if the request sets wait. Otherwise it runs in the background
// until it returns or the server shuts down.
func (s *Server) inBackground(
	w http.ResponseWriter, r *http.Request, o *partition.Owner, what string,
	task func(*partition.Owner, context.Context) error,
) error {
	var in client.Wait
	if err := readJSON(r, &in, true); err != nil {
		return err
	}
	if in.Wait {
		ctx, done := s.longRequestContext(r)
		defer done()
		if err := onceReplicated(ctx, o, func() error { return task(o, ctx) }); err != nil {
			return err
		}
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
	s.tasks.Go(func() {
		err := s.o.Broker.AcrossEpochs(s.life, o, func(o *partition.Owner) error { return task(o, s.life) })
		if err != nil && s.life.Err() == nil {
			s.o.Log.Warn("partition task requested through the admin API failed and will be retried", "task", what, "partition", o.Identity().Name.String(), "err", err)
		}
	})
	w.WriteHeader(http.StatusAccepted)
	return nil
}
