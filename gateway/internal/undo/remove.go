package undo

// A deletion or a purge uploads twice. The first upload takes the backlog while producers continue. The second
// follows a pause of their writes, and takes the little that has arrived since.

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/gateway/storedlog"
	"github.com/strandline-io/strandline/remoteindex"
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

	keep       time.Duration
	leaderless []bool // by history; its leader is not waited for again
}

// remove implements broker.Remover.
func (s *Service) remove(ctx context.Context, what broker.Removal, remove func(context.Context) error) error {
	r := &removal{s, what, s.o.Bin.Keep(what.Topic), make([]bool, len(what.Histories))}
	if r.keep == 0 {
		err := remove(ctx)
		if err == nil && r.Cause == trash.Deleted {
			s.Forget(ctx, r.Topic.ID)
		}
		return err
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
		"nothing was deleted, because the records are not in the trash yet; try again: %w", remote.Brief(err)))
}

// captureAll returns the manifests of the histories, and whether any of them has had records.
func (r *removal) captureAll(ctx context.Context, call captureCall) (_ []trash.Manifest, used bool, _ error) {
	all, some := make([]trash.Manifest, len(r.Histories)), atomic.Bool{}
	err := each(ctx, len(all), uploadsAtOnce, func(ctx context.Context, i int) (err error) {
		c, h := call, r.Histories[i]
		c.Partition, c.Gen, c.Below = tiers.PartitionID{Topic: r.Topic.ID, Index: h.Partition}, h.Gen, r.Below
		if !r.leaderless[i] {
			all[i], err = r.capture(ctx, r.Topic, c)
			r.leaderless[i] = r.Cause != trash.Trimmed && ctx.Err() == nil && r.lacksLeader(r.Topic, h.Partition, err)
		}
		if r.leaderless[i] {
			all[i], err = r.captureRows(ctx, c.Partition, r.Topic.Partitions[h.Partition])
		}
		some.CompareAndSwap(false, all[i].To > 0)
		return err
	})
	return all, some.Load(), err
}

// lacksLeader reports whether err will last until an operator or a failed node acts. That must not prevent a
// deletion.
func (s *Service) lacksLeader(t control.Topic, index int32, err error) bool {
	if err == nil || s.o.Broker.Fenced() != nil {
		return false
	}
	kind := tiers.KindOf(err)
	return kind != tiers.RemoteUnavailable && kind != tiers.TimedOut && kind != tiers.Conflict &&
		kind != tiers.UnknownTopicID || !s.online(t.Partitions[index].Leader)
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
	if leader := s.o.Broker.LeaderOf(tp); !s.online(leader) {
		return trash.Manifest{}, tiers.E(tiers.NotLeader, "upload", tp.String(), "the partition has no leader")
	}
	err := s.o.Broker.OnLeader(ctx, tp, func(leader tiers.NodeID) (err error) {
		out, err = s.calls.capture.Call(ctx, leader, c)
		return err
	})
	return trash.Manifest{Range: out.Range, Pieces: out.Pieces}, err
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
		m := trash.ManifestOf(o.SpanBelow(end))
		out = captured{m.Range, m.Pieces}
	}
	return out, nil
}

// captureRows describes the uploaded records of a partition without its leader. Like a rebuild, it takes the
// lineage from the seal, or from the segment that was uploaded last.
func (s *Service) captureRows(ctx context.Context, id tiers.PartitionID, p control.Partition) (trash.Manifest, error) {
	rows, err := s.deps.Store.Segments(ctx, id, p.Gen)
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
		if span.Truth.Lineage, err = s.lineageOf(ctx, p, last); err != nil {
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
	return tiers.E(tiers.StorageFailed, "read the segments of", fmt.Sprint("offline partition ", id.Index),
		"%w; to delete it for good, set strandline.undo.ms=0", cause)
}
