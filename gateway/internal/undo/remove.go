package undo

// A purge uploads twice. The first upload takes the backlog while producers continue. The second
// follows a pause of their writes, and takes the little that has arrived since.

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
)

const (
	// maxPause limits the second upload and the removal itself.
	maxPause = trash.RemovalLimit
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
		backlog, err := r.captureAll(ctx, captureCall{Brief: true})
		if err == nil {
			err = r.prepare(ctx, backlog)
		}
		if err != nil {
			return trash.NotKept(err)
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, maxPause)
		defer cancel()
		defer r.pauseWrites(ctx)()
	}
	all, err := r.captureSettled(ctx)
	if err != nil {
		return trash.NotKept(err)
	}
	if i := slices.IndexFunc(all, func(u uploaded) bool { return u.unstable }); i >= 0 && !r.AcceptLoss {
		return tiers.E(tiers.Conflict, string(r.Cause), r.Topic.Name,
			"nothing was deleted, because it could not be fully undone: partition %d: %s; "+
				"try again, or continue with --accept-loss", all[i].Partition.Index, all[i].obstacle)
	}
	for _, u := range all {
		if err := r.checkGaps(u); err != nil {
			return tiers.E(tiers.Conflict, string(r.Cause), r.Topic.Name,
				"nothing was deleted: %w; try again, or send that range as accept_gap", err)
		}
	}
	if err := r.prepare(ctx, all); err != nil {
		return trash.NotKept(err)
	}
	ctx, cancel := context.WithTimeout(ctx, trash.RemovalLimit) // an erase request waits no longer
	defer cancel()
	if err := r.keepAll(ctx, all); err != nil {
		return trash.NotKept(err)
	}
	return remove(ctx)
}

// checkGaps fails if the removal loses offsets that the request has not accepted (TRASH-7). A preview cannot know that
// a disk will fill, or that another node will lead, so only this check makes it binding.
func (r *removal) checkGaps(u uploaded) error {
	gap := broker.TrashGap{Cause: "the leader cannot upload them"}
	gap.Start, gap.End = u.Unkept(u.heldFrom)
	if r.AcceptGap == nil || r.AcceptLoss || gap.Start == gap.End {
		return nil
	}
	if r.AcceptGap.Start <= gap.Start && gap.End <= r.AcceptGap.End {
		return nil
	}
	if u.obstacle != "" {
		gap.Cause += ": " + u.obstacle
	}
	return tiers.Unlabeled(tiers.Conflict, broker.TrashGapError{Gap: gap})
}

// uploaded is the manifest of a history.
type uploaded struct {
	trash.Manifest
	heldFrom tiers.Offset // see trash.HeldFrom
	obstacle string       // why it lacks records that a later attempt may get
	unstable bool         // the obstacle is one of TRASH-7 and TRASH-8
}

// used reports whether any of the histories may have had records.
func used(all []uploaded) bool {
	return slices.ContainsFunc(all, func(u uploaded) bool { return u.To > 0 || u.Leaderless })
}

func (r *removal) captureAll(ctx context.Context, call captureCall) ([]uploaded, error) {
	all := make([]uploaded, len(r.Histories))
	r.topics = sync.OnceValues(func() ([]control.Topic, error) { return r.deps.Store.Topics(ctx) })
	return all, each(ctx, len(all), uploadsAtOnce, func(ctx context.Context, i int) (err error) {
		all[i], err = r.captureHistory(ctx, call, r.Histories[i])
		return err
	})
}

func (r *removal) captureHistory(ctx context.Context, c captureCall, h broker.History) (uploaded, error) {
	c.Partition, c.Gen, c.Below = tiers.PartitionID{Topic: r.Topic.ID, Index: h.Partition}, h.Gen, r.Below
	u, err := r.capture(ctx, r.Topic, c)
	if err != nil && r.offline(h.Partition, err) {
		u.Leaderless, u.obstacle = true, err.Error()
	}
	if u.Leaderless {
		u.Manifest, err = r.captureRows(ctx, c.Partition)
	}
	return u, err
}

// offline reports whether a partition's failure can last until an operator or a failed node acts. That must not
// prevent a purge, or keep the other partitions of a deleted topic from the trash.
func (r *removal) offline(index int32, err error) bool {
	if r.Cause == trash.Deleted && tiers.KindOf(err) != tiers.RemoteUnavailable {
		leader := r.o.Broker.LeaderOf(tiers.TopicPartition{Topic: r.Topic.Name, Partition: index})
		return tiers.KindOf(err) != tiers.TimedOut || !r.online(leader)
	}
	return r.Cause == trash.Purged && tiers.KindOf(err) == tiers.StorageFailed
}

func (s *Service) online(node tiers.NodeID) bool {
	return s.o.Broker.Mesh().IsLocal(node) ||
		slices.ContainsFunc(s.o.Broker.Nodes(), func(n control.NodeInfo) bool { return n.ID == node && !n.Away() })
}

// prepare writes the snapshot that keepAll would need, which no time limit may cover.
func (r *removal) prepare(ctx context.Context, all []uploaded) error {
	if !used(all) {
		return nil
	}
	return r.o.Bin.Prepare(ctx, r.Topic)
}

func (r *removal) keepAll(ctx context.Context, all []uploaded) error {
	if !used(all) {
		return nil
	}
	at, err := r.o.Bin.Begin(ctx, r.Topic)
	if err != nil {
		return err
	}
	return r.store(ctx, all, at)
}

func (r *removal) store(ctx context.Context, all []uploaded, at int64) error {
	return each(ctx, len(all), uploadsAtOnce, func(ctx context.Context, i int) error {
		m := all[i].Manifest
		if why := all[i].obstacle; why != "" {
			r.o.Log.Warn("the trash lacks records that cannot be uploaded",
				"topic", r.Topic.Deletion().Name, "partition", m.Partition.Index, "err", why)
		}
		m.Cause, m.At, m.KeepMs = r.Cause, at, r.keep.Milliseconds()
		return r.o.Bin.AddServing(ctx, m, func() (trash.Manifest, error) {
			now, err := r.captureHistory(ctx, captureCall{}, r.Histories[i])
			if err != nil {
				return now.Manifest, err
			}
			return now.Manifest, r.checkGaps(now) // it can replace m
		})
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
			r.o.Log.Warn("failed to reach a node during a purge", "topic", r.Topic.Name, "err", err)
		}
	}
	send(maxPause)
	return func() { send(0) }
}

func (s *Service) pauseLocal(_ context.Context, c pauseCall) (struct{}, error) {
	s.o.Bin.Pause(c.Pause)
	return struct{}{}, nil
}
