package erase

// The steps that run on a partition's leader, or on every node.

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"sync/atomic"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/selection"
)

// target is one partition of a request.
type target struct {
	Selector  selector
	Partition tiers.PartitionID
	Node      tiers.NodeID // that runs the step
	Bound     partition.EraseBound
	Replica   bool // Node has a replica
	Searched  *tip `json:",omitempty"` // if set, no other log may be rewritten

	// CheckedIn makes a leader of any other epoch check the uploads since the rewrite. Releases up to 0.5.0 ignore it.
	CheckedIn *tiers.LeaderEpoch `json:",omitempty"`

	LogStart, End tiers.Offset // of the leader's log and of the bound's records in it
}

func (t target) leader() tiers.NodeID { return t.Node }

func partitionOf(t control.Topic) func(target) tiers.TopicPartition {
	return func(x target) tiers.TopicPartition {
		return tiers.TopicPartition{Topic: t.Name, Partition: x.Partition.Index}
	}
}

// targets returns the partitions of a request, each with its leader.
func (r *part) targets(t control.Topic) []target {
	out := make([]target, min(len(r.Status.Partitions), len(t.Partitions))) // a deleted topic has none
	for i := range out {
		id := tiers.PartitionID{Topic: t.ID, Index: int32(i)}
		out[i] = target{Selector: r.Selector, Partition: id, Node: t.Partitions[i].Leader, Replica: true}
		if r.Bounds != nil {
			out[i].Bound = r.Bounds[i].EraseBound
		}
	}
	return out
}

// rewritten is the result of rewriting a partition.
type rewritten struct {
	tip
	Records int64
	Counted bool            // Records is exact, even if the call failed
	Tally   selection.Tally `json:",omitzero"` // not from release 0.3.0

	Schemas    schemaPaths `json:",omitempty"`
	Unsearched bool        `json:",omitempty"` // the log is not the one that was searched
}

// activity describes a rewrite in progress.
type activity struct {
	Step      string
	BytesRead int64
}

// onDisk describes a node's files of a partition.
type onDisk struct {
	tip                   // if the node is the leader
	LogStart tiers.Offset // likewise
	Upload   tiers.Offset // the leader must upload the offsets below it before stale segments can go
	Saved    []string     // files that recovery has saved for the operator

	LeaderEpoch  *tiers.LeaderEpoch `json:",omitempty"` // nil without a replica, and from releases up to 0.5.0
	ServesErased bool               `json:",omitempty"` // the leader must rewrite its log again
}

// follows reports whether d is known to be from a later leader epoch than other.
func (d onDisk) follows(other onDisk) bool {
	return d.LeaderEpoch != nil && other.LeaderEpoch != nil && *d.LeaderEpoch > *other.LeaderEpoch
}

// nodeCall addresses a node.
type nodeCall struct {
	Node    tiers.NodeID
	Objects []string // keys in the write-ahead log
}

func (c nodeCall) node() tiers.NodeID { return c.Node }

type calls struct {
	count    mesh.Method[target, int64]
	bound    mesh.Method[target, partition.EraseBound]
	rewrite  mesh.Method[target, rewritten]
	progress mesh.Method[target, activity]
	upload   mesh.Method[target, struct{}]
	objects  mesh.Method[target, struct{}]
	leader   mesh.Method[target, onDisk]
	follower mesh.Method[target, onDisk]
	buffered mesh.Method[nodeCall, struct{}]
	writing  mesh.Method[nodeCall, bool]
	caches   mesh.Method[nodeCall, struct{}]
}

func (s *Service) register() {
	m := s.o.Broker.Mesh()
	s.calls = calls{
		count:    mesh.Register(m, "erase.count", withKeys(s, count)),
		bound:    mesh.Register(m, "erase.bound", withOwner(s, currentBound)),
		upload:   mesh.Register(m, "erase.upload", withOwner(s, upload)),
		rewrite:  mesh.Register(m, "erase.rewrite", s.rewriteLocal),
		progress: mesh.Register(m, "erase.progress", withOwner(s, progress)),
		objects:  mesh.Register(m, "erase.objects", withKeys(s, s.dropObjects)),
		leader:   mesh.Register(m, "erase.leader-files", withOwner(s, s.dropLeaderFiles)),
		follower: mesh.Register(m, "erase.files", s.dropFiles),
		buffered: mesh.Register(m, "erase.buffered", s.awaitBuffered),
		writing:  mesh.Register(m, "erase.writing", s.writing),
		caches:   mesh.Register(m, "erase.caches", s.dropCaches),
	}
}

func withOwner[Out any](
	s *Service, step func(context.Context, *partition.Owner, target) (Out, error),
) func(context.Context, target) (Out, error) {
	return func(ctx context.Context, t target) (out Out, _ error) {
		o, err := s.o.Broker.OwnerByID(t.Partition.Topic, t.Partition.Index)
		if err != nil {
			return out, err
		}
		return step(ctx, o, t)
	}
}

func withKeys[Out any](
	s *Service, step func(context.Context, *partition.Owner, target, partition.Erased) (Out, error),
) func(context.Context, target) (Out, error) {
	return withOwner(s, func(ctx context.Context, o *partition.Owner, t target) (out Out, _ error) {
		newJudge, err := s.loadJudges(ctx, t)
		if err != nil {
			return out, err
		}
		records := s.records(t.Selector, t.Partition.Index, newJudge)
		return step(ctx, o, t, partition.Erased{EraseBound: t.Bound, Records: records})
	})
}

func (s *Service) loadJudges(ctx context.Context, t target) (func(context.Context) *judge, error) {
	keys, err := s.load(ctx, t.Selector)
	if err != nil {
		return nil, err
	}
	return s.judges(t.Partition.Topic, t.Selector.compared(), keys)
}

func count(ctx context.Context, o *partition.Owner, _ target, e partition.Erased) (int64, error) {
	return o.CountErased(ctx, e)
}

func currentBound(ctx context.Context, o *partition.Owner, _ target) (partition.EraseBound, error) {
	return o.EraseBound(ctx)
}

func upload(ctx context.Context, o *partition.Owner, t target) (struct{}, error) {
	return struct{}{}, o.UploadThrough(ctx, t.End)
}

func (s *Service) rewriteLocal(ctx context.Context, t target) (rewritten, error) {
	out, err := withOwner(s, s.eraseKeys)(ctx, t)
	out.Counted = !errors.Is(err, partition.ErrUncounted)
	return out, err
}

func (s *Service) eraseKeys(ctx context.Context, o *partition.Owner, t target) (rewritten, error) {
	now := tipAt(o, o.EraseEnd(t.Bound))
	if id := o.Identity(); id.Leads() && t.Searched != nil && now.End > 0 && now.differs(*t.Searched) {
		return rewritten{Unsearched: o.View().HighWatermark >= now.End}, waiting(
			"%s/%d is searched again once the records below offset %d are replicated",
			id.Name.Topic, id.Name.Partition, now.End)
	}
	newJudge, err := s.loadJudges(ctx, t)
	if err != nil {
		return rewritten{}, err
	}
	var j *judge // belongs to the pass, which can outlast the call
	records := s.records(t.Selector, t.Partition.Index, func(ctx context.Context) *judge {
		j = newJudge(ctx)
		return j
	})
	var report atomic.Pointer[rewritten]
	records.Report = func(t selection.Tally) { report.Store(&rewritten{Tally: t, Schemas: j.schemaPaths()}) }
	n, err := o.EraseKeys(ctx, partition.Erased{EraseBound: t.Bound, Records: records})
	out := *cmp.Or(report.Load(), &rewritten{})
	out.Records, out.tip = n, tipAt(o, o.EraseEnd(t.Bound))
	return out, err
}

func progress(ctx context.Context, o *partition.Owner, _ target) (out activity, err error) {
	out.Step, out.BytesRead, err = o.EraseProgress(ctx)
	return out, err
}

type scanKey struct {
	request   string
	partition tiers.PartitionID
}

func (s *Service) dropObjects(ctx context.Context, o *partition.Owner, t target, e partition.Erased) (struct{}, error) {
	key, scanned := scanKey{t.Selector.ID, t.Partition}, map[tiers.SegmentID]tiers.Offset{}
	s.mu.Lock()
	maps.Copy(scanned, s.scanned[key])
	s.mu.Unlock()
	err := o.DropErasedObjects(ctx, e, scanned)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.scanned[key] = scanned; err == nil {
		delete(s.scanned, key)
	}
	return struct{}{}, err
}

func (s *Service) dropLeaderFiles(ctx context.Context, o *partition.Owner, t target) (onDisk, error) {
	if !o.Identity().Leads() {
		return onDisk{}, tiers.E(tiers.NotLeader, op, o.Identity().Name.String(), "the leader has changed")
	}
	t.LogStart, t.End = o.View().LogStart, o.EraseEnd(t.Bound)
	out, err := s.dropFiles(ctx, t)
	out.LogStart, out.tip = t.LogStart, tipAt(o, t.End)
	out.LeaderEpoch = new(o.Identity().Epoch)
	if err == nil && t.CheckedIn != nil && *t.CheckedIn != *out.LeaderEpoch {
		out.ServesErased, err = withKeys(s, servesErased)(ctx, t)
	}
	return out, err
}

func servesErased(ctx context.Context, o *partition.Owner, _ target, e partition.Erased) (bool, error) {
	return o.ServesErased(ctx, e)
}

func (s *Service) awaitBuffered(ctx context.Context, _ nodeCall) (_ struct{}, err error) {
	if w := s.o.Broker.WAL(); w != nil {
		err = w.AwaitBuffered(ctx)
	}
	return struct{}{}, err
}

func (s *Service) writing(_ context.Context, c nodeCall) (bool, error) {
	w := s.o.Broker.WAL()
	return w != nil && w.Writing(c.Objects), nil
}

func (s *Service) dropCaches(ctx context.Context, _ nodeCall) (struct{}, error) {
	if w := s.o.Broker.WAL(); w != nil {
		if err := w.PruneCache(ctx); err != nil {
			return struct{}{}, err
		}
	}
	return struct{}{}, errors.Join(s.o.Disk.FlushJournal(), s.o.Prune(ctx))
}
