package undo

// A deletion or a purge uploads twice. The first upload takes the backlog while producers continue. The second
// follows a pause of their writes, and takes the little that has arrived since.

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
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
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	// maxPause limits the second upload and the removal itself.
	maxPause = 2 * time.Minute
	// settleFor is how long the last records may take to be replicated, or their transactions to end.
	settleFor = 2 * time.Second

	logEnd = tiers.Offset(math.MaxInt64)
)

// removal is a broker.Removal in progress.
type removal struct {
	*Service
	broker.Removal

	keep time.Duration
	// topics reads the log starts, which the catalog does not follow.
	topics func() ([]control.Topic, error)
}

// remove implements broker.Remover.
func (s *Service) remove(ctx context.Context, what broker.Removal, remove func(context.Context) error) error {
	r := &removal{Service: s, Removal: what, keep: s.o.Bin.Keep(what.Topic)}
	if r.keep == 0 {
		return remove(ctx)
	}
	if r.Cause != trash.Trimmed {
		r.Below = logEnd
		if _, _, err := r.captureAll(ctx, captureCall{Brief: true}); err != nil {
			return errNotKept(err)
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, maxPause)
		defer cancel()
		defer r.pauseWrites(ctx)()
	}
	if err := r.keepAll(ctx); err != nil {
		return errNotKept(err)
	}
	return remove(ctx)
}

func errNotKept(err error) error {
	return tiers.Unlabeled(tiers.KindOf(err), fmt.Errorf(
		"nothing was deleted, because the records are not in the trash "+
			"(try again, or give up undo with strandline.undo.ms=0): %w",
		remote.Brief(err)))
}

// captureAll returns the manifests of the histories, and whether any of them has had records.
func (r *removal) captureAll(ctx context.Context, call captureCall) (_ []trash.Manifest, used bool, _ error) {
	all, some := make([]trash.Manifest, len(r.Histories)), atomic.Bool{}
	r.topics = sync.OnceValues(func() ([]control.Topic, error) { return r.deps.Store.Topics(ctx) })
	err := each(ctx, len(all), uploadsAtOnce, func(ctx context.Context, i int) (err error) {
		c, h := call, r.Histories[i]
		c.Partition, c.Gen, c.Below = tiers.PartitionID{Topic: r.Topic.ID, Index: h.Partition}, h.Gen, r.Below
		all[i], err = r.capture(ctx, r.Topic, c)
		// An outage that lasts until an operator or a failed node acts must not prevent a deletion.
		if r.Cause != trash.Trimmed && tiers.KindOf(err) == tiers.StorageFailed {
			all[i], err = r.captureRows(ctx, c.Partition)
		}
		some.CompareAndSwap(false, all[i].To > 0)
		return err
	})
	return all, some.Load(), err
}

func (s *Service) online(node tiers.NodeID) bool {
	return s.o.Broker.Mesh().IsLocal(node) ||
		slices.ContainsFunc(s.o.Broker.Nodes(), func(n control.NodeInfo) bool { return n.ID == node && !n.Away() })
}

func (r *removal) keepAll(ctx context.Context) error {
	all, used, err := r.captureAll(ctx, captureCall{Settle: time.Now().Add(settleFor)})
	if err != nil || !used {
		return err
	}
	at, err := r.o.Bin.Begin(ctx, r.Topic)
	if err != nil {
		return err
	}
	return each(ctx, len(all), uploadsAtOnce, func(ctx context.Context, i int) error {
		m := all[i]
		m.Cause, m.At, m.KeepMs = r.Cause, at, r.keep.Milliseconds()
		return r.o.Bin.Add(ctx, m)
	})
}

type pauseCall struct {
	Node tiers.NodeID
	trash.Pause
}

// pauseWrites reaches every node, because any of them can become a leader or write to the WAL.
func (r *removal) pauseWrites(ctx context.Context) (resume func()) {
	p := trash.Pause{Topic: r.Topic.ID, At: time.Now().UnixNano(), Histories: map[int32]tiers.HistoryGen{}}
	for _, h := range r.Histories {
		p.Histories[h.Partition] = h.Gen
	}
	send := func(d time.Duration) {
		p.For = d
		calls := []pauseCall{{r.o.Broker.Node().ID, p}}
		for _, n := range r.o.Broker.Nodes() {
			if !r.o.Broker.Mesh().IsLocal(n.ID) && !n.Away() {
				calls = append(calls, pauseCall{n.ID, p})
			}
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
		defer cancel()
		_, errs := r.calls.pause.Scatter(ctx, calls, func(c pauseCall) tiers.NodeID { return c.Node })
		if err := cmp.Or(errs...); err != nil {
			r.o.Log.Warn("failed to reach a node during a deletion or purge", "topic", r.Topic.Name, "err", err)
		}
	}
	send(maxPause)
	return func() { send(0) }
}

func (s *Service) pauseLocal(_ context.Context, c pauseCall) (struct{}, error) {
	s.o.Bin.Pause(c.Pause)
	return struct{}{}, nil
}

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
	Range  trash.Range
	Pieces []trash.Piece
}

func (s *Service) capture(ctx context.Context, t control.Topic, c captureCall) (trash.Manifest, error) {
	var out captured
	tp := tiers.TopicPartition{Topic: t.Name, Partition: c.Partition.Index}
	attempt := func([]int) []error {
		var err error = tiers.E(tiers.StorageFailed, "upload", tp.String(), "no in-sync replica is online")
		if s.canHaveLeader(c.Partition) {
			out, err = s.calls.capture.Call(ctx, s.o.Broker.LeaderOf(tp), c)
		}
		return []error{err}
	}
	patience := broker.ThroughFailover
	if c.Below != logEnd { // a trim belongs to one leader epoch
		patience = 0
	}
	err := s.o.Broker.FollowLeaders(ctx, patience, []tiers.TopicPartition{tp}, attempt)[0]
	return trash.Manifest{Range: out.Range, Pieces: out.Pieces}, err
}

// canHaveLeader reports whether a partition has a leader, or gets one without a node's return.
func (s *Service) canHaveLeader(id tiers.PartitionID) bool {
	t, ok := s.o.Broker.Catalog().TopicByID(id.Topic)
	if !ok {
		return true // the call reports the deletion
	}
	p := t.Partitions[id.Index]
	return s.online(p.Leader) || slices.ContainsFunc(p.InSync, s.online) || p.Seal.Phase == seal.Phase2
}

func (s *Service) captureLocal(ctx context.Context, c captureCall) (out captured, _ error) {
	o, err := s.o.Broker.OwnerByID(c.Partition.Topic, c.Partition.Index)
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
	// The other failures last, and the manifest shows what they have left out.
	err = o.UploadStable(ctx, end)
	if kind := tiers.KindOf(err); kind == tiers.RemoteUnavailable || kind == tiers.TimedOut || broker.EpochEnded(err) {
		return out, err
	}
	if !c.Brief {
		if err != nil && o.View().RemoteEnd < end {
			s.o.Log.Warn("the trash lacks records that cannot be uploaded", "partition", o.Identity().Name.String(), "err", err)
		}
		m := trash.ManifestOf(o.SpanBelow(end))
		out = captured{m.Range, m.Pieces}
	}
	return out, nil
}

// captureRows describes the uploaded records of a partition without its leader. Like a rebuild, it takes the
// lineage from the seal, or from the segment that was uploaded last.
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
	span := partition.Span{ID: id, Gen: p.Gen, Truth: remoteindex.Truth{Start: p.LogStart, Bound: p.LogStart}}
	if len(rows) > 0 {
		last := slices.MaxFunc(rows, func(a, b tiers.RemoteSegment) int {
			return cmp.Or(cmp.Compare(a.Epochs.Last(), b.Epochs.Last()), cmp.Compare(a.End, b.End))
		})
		span.Truth.Bound = max(last.End, p.LogStart)
		if span.Truth.Lineage, err = r.lineageOf(ctx, p, last); err != nil {
			return trash.Manifest{}, err
		}
	}
	if span.Index, err = remoteindex.New(id, p.Gen, rows); err != nil {
		return trash.Manifest{}, errNoLineage(id, err)
	}
	m := trash.ManifestOf(span)
	m.Leaderless = true
	return m, nil
}

func (s *Service) lineageOf(ctx context.Context, p control.Partition, last tiers.RemoteSegment) (tiers.Lineage, error) {
	if p.Seal.Sealed() {
		return p.Seal.FullLineage(), nil
	}
	meta, err := (&storedlog.Log{Bucket: s.deps.Bucket}).Meta(ctx, last)
	if err != nil {
		return nil, errNoLineage(last.Partition, err)
	}
	return meta.Lineage, nil
}

func errNoLineage(id tiers.PartitionID, cause error) error {
	return tiers.E(tiers.StorageFailed, "read the segments of", fmt.Sprint("offline partition ", id.Index), "%w", cause)
}
