package importer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/storedlog"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Repair offers the objects of a backup to a running node, which alone decides whether it needs them.
type Repair struct {
	api    *client.Client
	from   *backup.State
	topics map[string]*storedlog.Topic
}

// NewRepair reads the last complete round of the backup from.
func NewRepair(ctx context.Context, to *client.Client, from remote.Bucket) (*Repair, error) {
	state, err := backup.Read(ctx, from, nil, nil)
	if err != nil {
		return nil, err
	}
	topics, err := state.Topics()
	if err != nil {
		return nil, err
	}
	return &Repair{to, state, topics}, nil
}

// Segments restores the ranges of a partition that verification has found unreadable in the bucket. It returns
// the offsets of the restored segments, and the reason for each range that remains.
func (r *Repair) Segments(
	ctx context.Context, p tiers.TopicPartition, unreadable []client.Unreadable, progress func(string),
) (restored []Range, failures []error) {
	for _, u := range unreadable {
		if u.Tier != "remote" && u.Tier != "none" {
			continue
		}
		var log *storedlog.Log
		var rows []tiers.RemoteSegment
		if t := r.topics[p.Topic]; t != nil && int(p.Partition) < len(t.Logs) {
			log = t.Logs[p.Partition]
			for piece := range log.Pieces(tiers.Offset(u.From), tiers.Offset(u.End)) {
				rows = append(rows, piece.Segment)
			}
		}
		end := tiers.Offset(u.From)
		for _, row := range rows {
			end = max(end, row.End)
		}
		if end < tiers.Offset(u.End) {
			err := fmt.Errorf("the backup has no segment for offsets [%d,%d)", end, u.End)
			if log != nil && log.WAL != nil && log.WALStart < tiers.Offset(u.End) && end < log.Truth.Bound {
				err = fmt.Errorf("%w, but its write-ahead log has records there; `strandline import --from-bucket` "+
					"restores them as a new topic", err)
			}
			failures = append(failures, err)
		}
		together := max(len(rows), 1) // the backup may have the segments from which the lost one was merged
		if u.Tier == "none" {
			together = 1
		}
		for some := range slices.Chunk(rows, together) {
			from, end := max(some[0].Base, tiers.Offset(u.From)), min(some[len(some)-1].End, tiers.Offset(u.End))
			progress(fmt.Sprintf("restoring offsets [%d,%d)", from, end))
			body, w := io.Pipe()
			go func() { _ = w.CloseWithError(log.WriteSegments(ctx, w, some)) }() // it returns nil
			err := r.api.RepairSegment(ctx, p.Topic, p.Partition, body)
			if err = errors.Join(err, body.Close()); err != nil {
				failures = append(failures, fmt.Errorf("offsets [%d,%d) were not restored: %w", from, end, err))
				continue
			}
			restored = append(restored, Range{int64(from), int64(end)})
		}
	}
	return restored, failures
}

// Policies restores the modules and data sets that the topics use and the node has lost. missing is what the
// check of the bucket has found. It returns the restored settings as NAME=VALUE, each under one topic.
func (r *Repair) Policies(
	ctx context.Context, topics []string, missing []client.LostObjects,
) (restored map[string][]string, failed error) {
	node, err := r.api.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	if of := r.from.Report.Cluster; node.ClusterID != of { // its data sets can have the same names
		return nil, fmt.Errorf("the backup is of cluster %s, but the node belongs to %s", of, node.ClusterID)
	}
	type setting struct{ Name, Value string }
	policies, checked := policyCopier{To: r.api, From: r.from.Source}, map[setting]bool{}
	restored = map[string][]string{}
	for _, topic := range topics {
		settings, err := r.api.Configs(ctx, topic)
		failed = errors.Join(failed, err)
		var named []setting // a module that exists can still be corrupt
		for _, s := range settings {
			named = append(named, setting{s.Name, s.Value})
		}
		for _, l := range missing { // includes the targets of rollbacks, which no setting shows
			if l.Topic == topic {
				named = append(named, setting{l.Setting, l.Value})
			}
		}
		for _, s := range named {
			if checked[s] {
				continue
			}
			checked[s] = true
			if lost, err := policies.repair(ctx, s.Name, s.Value); err != nil {
				failed = errors.Join(failed, fmt.Errorf("restore %s, which topic %s uses: %w", s.Value, topic, err))
			} else if lost {
				restored[topic] = append(restored[topic], s.Name+"="+s.Value)
			}
		}
	}
	return restored, failed
}
