package recovery

// A take-over continues with a bucket that may lack anything. The node that took it over therefore has every
// partition verified by its leader, which uploads what is still on a disk and reports the rest as unreadable.
//
// A leader forgets those ranges when it closes. The take-over thus lasts until no loss is left: its marker stays, and
// a partition with a loss counts as unchecked again in each new leader epoch.

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/groups"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/health"
	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/gateway/internal/stall"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
)

// TakeOverFile marks a data directory whose node has taken the bucket over, until the take-over has ended.
const TakeOverFile = "bucket-in-doubt"

const (
	// pageTimeout keeps a partition that hangs from holding up the others.
	pageTimeout = 10 * time.Minute
	// parallelChecks bounds the partitions that are verified at once.
	parallelChecks = 8
	// lossCheckEvery is how often a leader is asked whether it still has a loss, while the status shows any.
	lossCheckEvery = time.Minute
)

// MarkTakeOver records a take-over. It must precede the first write to the bucket.
func MarkTakeOver(files fsys.FS, dir string, now time.Time) error {
	return broker.WriteStamp(files, dir+"/"+TakeOverFile, now)
}

// TailsFile marks a single node's data directory that may lack the newest classic records. A rebuild replaces the
// database that has shown this, and a repeated recovery must still report it.
const TailsFile = "tails-in-doubt"

// MarkDirectory makes a single node's next start finish the recovery that has been planned last.
func (s *Survey) MarkDirectory(now time.Time) error {
	files, dir := s.site.FS, s.site.Dir
	if err := MarkTakeOver(files, dir, now); err != nil {
		return err
	}
	if err := broker.WriteStamp(files, dir+"/"+RewindFile, now); err != nil || !s.tailLost {
		return err
	}
	return broker.WriteStamp(files, dir+"/"+TailsFile, now)
}

// IsMarked reports whether a data directory has a take-over that has not ended.
func IsMarked(files fsys.FS, dir string) bool {
	_, err := files.Stat(dir + "/" + TakeOverFile)
	return !errors.Is(err, fs.ErrNotExist)
}

// page is a position in the verification of a partition.
type page struct {
	Partition  tiers.TopicPartition
	From       tiers.Offset // NoOffset at the end
	Unreadable int          // ranges that could not be repaired
}

// TakeOver verifies partitions for any node of the cluster, and runs this node's own take-over if it has one.
type TakeOver struct {
	broker *broker.Broker
	groups *groups.Coordinator
	files  fsys.FS
	dir    string
	log    hclog.Logger
	verify mesh.Method[page, page]
	rewind mesh.Method[rewind, struct{}]
	end    func(context.Context) error // nil unless a cluster's recovery has requested the check
	marked bool
	total  int

	mu sync.Mutex
	// open has the partitions that are not verified yet or have a loss.
	open       map[tiers.TopicPartition]finding
	othersOpen bool  // the policies and the trash are not checked yet
	failure    error // the latest, until a round has none
	unfinished bool  // from a marked start until Run has recorded the end
	// committed has the offsets from before this node's start, until it has compared them with their log.
	committed map[tiers.PartitionID][]control.OffsetCommit
}

// finding is the result of a partition's verification. It is zero before that.
type finding struct {
	unreadable int
	epoch      tiers.LeaderEpoch // whose leader knows the unreadable ranges
	at         time.Time
}

// OpenTakeOver starts to answer other nodes. If Marked reports true, call RememberOffsets and Run. A node that has
// found a Pending passes the function that ends it.
func OpenTakeOver(
	b *broker.Broker, g *groups.Coordinator, files fsys.FS, dir string, end func(context.Context) error, log hclog.Logger,
) *TakeOver {
	t := &TakeOver{broker: b, groups: g, files: files, dir: dir, end: end, log: log}
	t.verify = mesh.Register(b.Mesh(), "bucket.refill", t.verifyPage)
	t.rewind = mesh.Register(b.Mesh(), "group.rewind", t.rewindLocal)
	if !IsMarked(files, dir) && end == nil {
		return t
	}
	t.open = map[tiers.TopicPartition]finding{}
	for _, tp := range broker.PartitionsOf(b.Catalog().Topics()...) {
		t.open[tp] = finding{}
	}
	t.marked, t.unfinished, t.othersOpen, t.total = true, true, true, len(t.open)
	return t
}

// Marked reports whether this node has started with a take-over that had not ended.
func (t *TakeOver) Marked() bool { return t.marked }

// Progress returns how far the take-over has come, or nil if there is none or it has ended.
func (t *TakeOver) Progress() *health.Progress {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.unfinished {
		return nil
	}
	p := health.Progress{Checked: t.total, Total: t.total, Err: t.failure}
	for tp, f := range t.open {
		if !t.current(tp, f) {
			p.Checked--
		}
	}
	p.Ending = p.Checked == p.Total && !t.othersOpen
	return &p
}

// epoch returns a partition's leader epoch, or false if it was deleted.
func (t *TakeOver) epoch(tp tiers.TopicPartition) (tiers.LeaderEpoch, bool) {
	topic, ok := t.broker.Catalog().Topic(tp.Topic)
	if !ok || int(tp.Partition) >= len(topic.Partitions) {
		return tiers.NoEpoch, false
	}
	return topic.Partitions[tp.Partition].Epoch, true
}

// current reports whether the partition's leader is the one that has found f.
func (t *TakeOver) current(tp tiers.TopicPartition, f finding) bool {
	epoch, _ := t.epoch(tp)
	return f.unreadable > 0 && f.epoch == epoch
}

// Run checks until nothing is left to check and no records are missing, or ctx ends. In the first case it calls
// finished, before the status can pass.
func (t *TakeOver) Run(ctx context.Context, finished func()) {
	t.log.Info("checking all uploaded segments, after a recovery or a take-over")
	var rewinding sync.WaitGroup
	defer rewinding.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	rewinding.Go(func() { t.keepRewinding(ctx) })
	var reported bool
	var failing int // rounds in a row
	for {
		began := time.Now()
		unreadable, err := t.round(ctx)
		if err == nil && unreadable == 0 {
			if err = t.finish(ctx); err != nil {
				err = tiers.E(tiers.KindOf(err), "", "", "record the end of the take-over: %w", err)
			}
		}
		t.mu.Lock()
		t.failure = err
		t.mu.Unlock()
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			failing++
			if failing%60 == 2 { // the first round usually precedes the leaders
				t.log.Warn("checking the bucket after the take-over failed and will be retried", "err", err)
			}
		case unreadable == 0:
			if !reported {
				t.log.Info("finished the take-over; the bucket has every uploaded segment")
			}
			finished()
			t.mu.Lock()
			t.unfinished = false
			t.mu.Unlock()
			return
		case !reported:
			t.log.Error("finished the take-over with missing records; `strandline status` lists them", "ranges", unreadable)
			reported = true
		}
		if err == nil {
			failing = 0
		}
		// A verification that fails at its end starts again, so the pause grows with its cost.
		if !pause.For(ctx, min(max(time.Since(began), time.Second), time.Minute)) {
			return
		}
	}
}

func (t *TakeOver) finish(ctx context.Context) error {
	err := errors.Join(removeFile(t.files, t.dir+"/"+RewindFile), removeFile(t.files, t.dir+"/"+TailsFile))
	if err == nil {
		err = removeFile(t.files, t.dir+"/"+TakeOverFile)
	}
	if err == nil && t.end != nil {
		err = t.end(ctx)
	}
	return err
}

// round checks what is open, and returns the number of unreadable ranges that are left.
func (t *TakeOver) round(ctx context.Context) (unreadable int, err error) {
	t.mu.Lock()
	open, othersOpen := maps.Clone(t.open), t.othersOpen
	t.mu.Unlock()
	var g errgroup.Group
	g.SetLimit(parallelChecks)
	if othersOpen {
		g.Go(func() error {
			_, err := t.broker.Lost(ctx, "") // the broker remembers and reports those losses
			t.mu.Lock()
			defer t.mu.Unlock()
			t.othersOpen, t.failure = err != nil, cmp.Or(err, t.failure)
			return err
		})
	}
	lossShown := t.lossShown()
	for tp, f := range open {
		g.Go(func() error {
			f, err := t.check(ctx, tp, f, lossShown)
			t.mu.Lock()
			defer t.mu.Unlock()
			switch {
			case err != nil:
				t.failure = err
			case f.unreadable == 0:
				delete(t.open, tp)
			default:
				t.open[tp] = f
			}
			return err
		})
	}
	err = g.Wait()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range t.open {
		unreadable += f.unreadable
	}
	return unreadable, err
}

// lossShown reports whether this node knows of unreadable records on any node, without I/O.
func (t *TakeOver) lossShown() bool {
	m := t.broker.Cluster()
	return len(t.broker.RepairableDamage()) > 0 || m != nil && slices.ContainsFunc(m.State().Nodes,
		func(n cluster.Node) bool { return n.Status == cluster.Online && n.Health.Unreadable > 0 })
}

// check brings the last finding of a partition up to date.
func (t *TakeOver) check(ctx context.Context, tp tiers.TopicPartition, last finding, lossShown bool) (finding, error) {
	epoch, exists := t.epoch(tp)
	if !exists {
		return finding{}, nil
	}
	if t.current(tp, last) {
		if lossShown && time.Since(last.at) < lossCheckEvery {
			return last, nil
		}
		// A page beyond the log only counts the ranges. If none is left, the leader may also have forgotten them.
		known, err := t.verifyFrom(ctx, tp, math.MaxInt64)
		if err != nil && !lossShown { // nothing else explains why the check lasts
			return last, err
		}
		if ended := err == nil && known == 0; !ended {
			last.at = time.Now()
			return last, nil
		}
	}
	unreadable, err := t.verifyFrom(ctx, tp, 0)
	return finding{unreadable, epoch, time.Now()}, err
}

func (t *TakeOver) verifyFrom(ctx context.Context, tp tiers.TopicPartition, from tiers.Offset) (_ int, err error) {
	p := page{Partition: tp, From: from}
	for p.From != tiers.NoOffset {
		if p, err = t.verify.Call(ctx, t.broker.LeaderOf(tp), p); err != nil {
			return 0, err
		}
	}
	return p.Unreadable, nil
}

// verifyPage runs on the partition's leader, and returns the next page.
func (t *TakeOver) verifyPage(ctx context.Context, p page) (page, error) {
	// A repair can upload segments of any size. The uploads at the end run elsewhere, and fail by themselves.
	checking, cancel := stall.After(ctx, pageTimeout)
	defer cancel()
	o, err := t.broker.Owner(p.Partition.Topic, p.Partition.Partition)
	if err != nil {
		return p, err
	}
	if err := t.rewindGroups(checking, o); err != nil {
		return p, err
	}
	var nodes []cluster.Node // a node that starts during the verification has not been asked
	if m := t.broker.Cluster(); m != nil {
		nodes = m.State().Nodes
	}
	counting := p.From == math.MaxInt64
	verified, err := o.Verify(checking, p.From, false)
	p.From, p.Unreadable = verified.Next, len(o.Damage())
	err = cmp.Or(err, o.View().Err) // an owner that an election has replaced lists no damage
	if err != nil || p.From != tiers.NoOffset {
		return p, err
	}
	if counting && p.Unreadable == 0 { // a full verification follows
		return p, nil
	}
	if p.Unreadable == 0 {
		return p, t.spreadInherited(ctx, o)
	}
	if !counting {
		_ = o.UploadDiskOnly(ctx) // it fails at the gap, but the segments after it are still uploaded
	}
	for _, n := range nodes {
		if n.Status != cluster.Online && slices.Contains(o.Identity().Replicas, n.ID) {
			return p, tiers.E(tiers.Conflict, "verify", p.Partition.String(),
				"records are missing that the offline node %d may have: start it", n.ID)
		}
	}
	return p, nil
}

// spreadInherited ensures that the classic records on a leader's disk outlast it. Those that stay out of the bucket can
// be missing from followers that count as in sync, because those only fetch from the end of their logs.
func (t *TakeOver) spreadInherited(ctx context.Context, o *partition.Owner) error {
	err := uploadInherited(ctx, o)
	if err != nil || o.Identity().Seal.Sealed() || o.Uploaded(0, inheritedEnd(o)) {
		return err
	}
	return t.broker.RestoreFollowers(ctx, o.Identity().Name)
}

// uploadInherited uploads the classic records that a leader has found on its disk, because the bucket may have lost
// their earlier uploads. Verify does that for object-first records.
func uploadInherited(ctx context.Context, o *partition.Owner) error {
	end := inheritedEnd(o)
	if o.Identity().Seal.Sealed() || o.Uploaded(0, end) {
		return nil
	}
	// The active segment is closed only after the others, so that a repeat does not create more small ones.
	err := o.CopyAll(ctx)
	if err == nil && !o.Uploaded(0, end) {
		err = o.UploadDiskOnly(ctx)
	}
	if tiers.KindOf(err) == tiers.InvalidConfig || o.Uploaded(0, end) { // the topic may have no uploads
		return nil
	}
	return err
}
