package undo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/gateway/storedlog"
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
	judge "github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

// captureCall asks a leader to upload the records below an offset, and to describe them.
type captureCall struct {
	Partition tiers.PartitionID
	Gen       tiers.HistoryGen
	Below     tiers.Offset
	Settle    time.Time // until when to wait for the last stable offset
	Stable    bool      // end at the last stable offset
	Brief     bool      // only upload
}

type captured struct {
	Range     trash.Range
	Pieces    []trash.Piece
	Epochs    tiers.Lineage // not from releases up to 0.6.0
	HeldFrom  tiers.Offset  // see trash.HeldFrom; not from releases up to 0.6.0
	Obstacle  string        // as in uploaded
	Unstable  bool          // as in uploaded; not from release 0.5.0
	Abandoned bool          // the last replica has removed its files
}

func (s *Service) capture(ctx context.Context, t control.Topic, c captureCall) (uploaded, error) {
	var out captured
	tp := tiers.TopicPartition{Topic: t.Name, Partition: c.Partition.Index}
	attempt := func([]int) []error {
		err := tiers.Unlabeled(tiers.StorageFailed, errors.New("no in-sync replica is online"))
		if s.canHaveLeader(c.Partition) {
			out, err = s.calls.capture.Call(ctx, s.o.Broker.LeaderOf(tp), c)
		}
		return []error{err}
	}
	patience := broker.ThroughFailover
	// A trim belongs to one leader epoch, and a deletion retries by itself.
	if c.Below != logEnd && !c.Stable || t.Deleted() {
		patience = 0
	}
	err := s.o.Broker.FollowLeaders(ctx, patience, []tiers.TopicPartition{tp}, attempt)[0]
	m := trash.Manifest{Range: out.Range, Pieces: out.Pieces, Epochs: out.Epochs, Leaderless: out.Abandoned}
	return uploaded{m, out.HeldFrom, out.Obstacle, out.Unstable}, err
}

// canHaveLeader reports whether a partition has a leader, or gets one without a node's return.
func (s *Service) canHaveLeader(id tiers.PartitionID) bool {
	t, ok := s.o.Broker.Catalog().WithDeleted().TopicByID(id.Topic)
	if !ok {
		return true // the call reports the deletion
	}
	p := t.Partitions[id.Index]
	return s.online(p.Leader) || slices.ContainsFunc(p.InSync, s.online) || p.Seal.Phase == seal.Phase2
}

// lastReplica reports whether neither another node nor the WAL has a partition's newest records.
func (s *Service) lastReplica(id tiers.PartitionID) bool {
	t, ok := s.o.Broker.Catalog().WithDeleted().TopicByID(id.Topic)
	if !ok {
		return false
	}
	p, other := t.Partitions[id.Index], func(n tiers.NodeID) bool { return n != s.o.Broker.Node().ID }
	return !trash.OnlyCached(p.Seal.Phase) && !slices.ContainsFunc(slices.Concat(p.InSync, p.Placement.Eligible), other)
}

func (s *Service) captureLocal(ctx context.Context, c captureCall) (out captured, _ error) {
	o, err := s.o.Broker.ReplicaByID(c.Partition.Topic, c.Partition.Index)
	if errors.Is(err, trash.ErrAbandoned) && s.lastReplica(c.Partition) {
		return captured{Abandoned: true}, nil
	}
	if err != nil {
		return out, err
	}
	bound, err := o.EraseBound(ctx) // the log end, if this node leads
	if err != nil {
		return out, err
	}
	if bound.Gen != c.Gen {
		return out, tiers.E(tiers.Conflict, "upload", o.Identity().Name.String(), "the partition was purged meanwhile")
	}
	end := min(c.Below, bound.End)
	settling, cancel := context.WithTimeout(ctx, min(time.Until(c.Settle), settleFor))
	defer cancel()
	for retry := pause.Doubling(time.Millisecond, settleFor/20); o.View().LastStable < end; {
		if !retry.Wait(settling) {
			break
		}
	}
	if c.Stable {
		end = min(end, o.View().LastStable)
	}
	// This precedes the upload, which misses the records of a transaction that ends meanwhile.
	unstable := trash.Unstable(o.View().Watermarks, end)
	// The other failures last, and the manifest shows what they have left out.
	err = o.UploadStable(ctx, end)
	if kind := tiers.KindOf(err); kind == tiers.RemoteUnavailable || kind == tiers.TimedOut || broker.EpochEnded(err) {
		return out, err
	}
	out.Range.To = end // a brief call only shows whether the history was used
	if !c.Brief {
		held := trash.HeldFrom(o)
		span := o.SpanBelow(end)
		m := trash.ManifestOf(span)
		out = captured{Range: m.Range, Pieces: m.Pieces, Epochs: m.Epochs, HeldFrom: held}
		if span.Uploading && m.From < m.To {
			out.Obstacle, out.Unstable = cmp.Or(unstable, obstacleOf(err)), unstable != ""
		}
	}
	return out, o.View().Err // an owner that has closed meanwhile uploads nothing
}

// obstacleOf explains why an upload of stable records, which may have failed, has not reached their end.
func obstacleOf(failure error) string {
	if failure != nil {
		return failure.Error()
	}
	return "its last records are not uploaded"
}

// captureRows describes the uploaded records of a partition without its leader. Like a rebuild, it takes the
// lineage from the seal, or from the segment with which the uploaded log ends.
func (r *removal) captureRows(ctx context.Context, id tiers.PartitionID) (trash.Manifest, error) {
	topics, err := r.topics()
	if err != nil {
		return trash.Manifest{}, err
	}
	p := r.Topic.Partitions[id.Index]
	if i := slices.IndexFunc(topics, func(t control.Topic) bool { return t.ID == id.Topic }); i >= 0 {
		p = topics[i].Partitions[id.Index]
	}
	rows, err := r.deps.Store.Segments(ctx, id, p.Gen)
	if err != nil {
		return trash.Manifest{}, err
	}
	rows = slices.DeleteFunc(rows, func(row tiers.RemoteSegment) bool { return row.State != tiers.CopyFinished })
	span := partition.Span{ID: id, Gen: p.Gen}
	if span.Truth, err = r.uploadedLog(ctx, p, rows); err != nil {
		return trash.Manifest{}, errNoLineage(id, err)
	}
	if span.Index, err = remoteindex.New(id, p.Gen, rows); err != nil {
		return trash.Manifest{}, errNoLineage(id, err)
	}
	m := trash.ManifestOf(span)
	m.Leaderless, m.EpochsEnd = true, m.To
	return m, nil
}

func (s *Service) uploadedLog(
	ctx context.Context, p control.Partition, rows []tiers.RemoteSegment,
) (log remoteindex.Truth, err error) {
	read := func(row tiers.RemoteSegment) (tiers.Lineage, error) {
		if p.Seal.Sealed() {
			return p.Seal.FullLineage(), nil
		}
		meta, err := (&storedlog.Log{Bucket: s.deps.Bucket}).Meta(ctx, row)
		if err != nil {
			return nil, err
		}
		return meta.Lineage, nil
	}
	uploads := judge.Uploads{Rows: slices.Values(rows), LogStart: p.LogStart}
	uploads.Lineage = func(row tiers.RemoteSegment) tiers.Lineage {
		lineage, failure := read(row)
		if !errors.Is(failure, remote.ErrNotFound) { // the judge does without a lost object
			err = cmp.Or(err, failure)
		}
		return lineage
	}
	log = remoteindex.Truth{Start: p.LogStart, Bound: p.LogStart}
	if tail, ok := uploads.Tail(); ok && err == nil {
		log.Bound = max(tail.End, p.LogStart)
		log.Lineage, err = read(tail)
	}
	return log, err
}

func errNoLineage(id tiers.PartitionID, cause error) error {
	return tiers.E(tiers.StorageFailed, "read the segments of", fmt.Sprint("offline partition ", id.Index), "%w", cause)
}
