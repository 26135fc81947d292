package wal

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Store keeps the numbered entries and the latest checkpoint. Both are opaque to it.
type Store interface {
	// Append stores entry number seq. It fails with Conflict unless seq follows the last entry or
	// repeats a stored entry byte for byte, and with StaleFence if this node was replaced.
	Append(ctx context.Context, seq int64, entry []byte) error
	// Read returns the entries after number seq, preceded by the checkpoint if that is newer.
	Read(ctx context.Context, seq int64) (checkpoint []byte, entries [][]byte, err error)
	// Checkpoint replaces the entries up to seq. It ignores a checkpoint older than the stored one.
	Checkpoint(ctx context.Context, seq int64, checkpoint []byte) error
}

// Ack selects when a batch is acknowledged and becomes visible.
type Ack string

// The values of diskless.ack.
const (
	AckCommitLog Ack = "commit-log" // once the bucket has the commit
	AckCommit    Ack = "commit"     // once the control database has the commit
)

// Config holds a node's WAL settings. A zero field selects the value in DefaultConfig.
type Config struct {
	Ack              Ack
	FlushInterval    time.Duration // the longest time that a batch stays buffered
	ObjectBytes      int64         // the buffer is flushed when it reaches this size
	ObjectsPerSecond int64         // budget for flushing before FlushInterval
	BufferBytes      int64         // limit on unacknowledged bytes; producers wait beyond it
	CacheBytes       int64         // memory for recently written and read objects
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{AckCommitLog, 250 * time.Millisecond, 8 << 20, 20, 64 << 20, 64 << 20}
}

// WithDefaults replaces the zero fields with their defaults.
func (c Config) WithDefaults() Config {
	d := DefaultConfig()
	return Config{
		cmp.Or(c.Ack, d.Ack), cmp.Or(c.FlushInterval, d.FlushInterval), min(cmp.Or(c.ObjectBytes, d.ObjectBytes), 256<<20),
		cmp.Or(c.ObjectsPerSecond, d.ObjectsPerSecond), cmp.Or(c.BufferBytes, d.BufferBytes), cmp.Or(c.CacheBytes, d.CacheBytes),
	}
}

// Options are the dependencies of a WAL.
type Options struct {
	Config
	Bucket     remote.Bucket
	Store      Store
	Generation int64 // of the node's claim on the bucket
	// CheckClaim reads the claim and fails with StaleFence if another node has taken it.
	CheckClaim func(context.Context) error
	// RacyWrites reports whether two conditional writes of one key may both succeed. A fence then proves
	// nothing, so every commit reads the claim. Nil means that they cannot.
	RacyWrites func() bool
	// CleansUp reports whether this node deletes objects and writes the periodic checkpoints. Nil
	// means that it does.
	CleansUp func() bool
	// Extended reports whether format level 2 is in force. Nil means that it is not.
	Extended func() bool
	// Detached opens the WAL without using the bucket. The caller must know that Store has the whole
	// commit log, and either that the previous generation is fenced or that nothing will be committed.
	Detached bool
	// PollEvery is how often to read the entries of other nodes. It is zero on a single node.
	PollEvery  time.Duration
	Log        hclog.Logger
	Registerer prometheus.Registerer // may be nil
}

// WAL is a node's access to the write-ahead log. All methods are safe for concurrent use.
type WAL struct {
	o          Options
	metrics    metrics
	cache      *blockCache
	buffer     buffer
	backlog    backlog
	loaded     int64    // the last entry when the WAL was opened
	flushing   sync.Map // the keys of the objects that this node is writing
	maxExtents int
	maxValue   int

	objectWrites [4]hedger
	waiting      waitingProducers

	life     context.Context //nolint:containedctx // ends with Close or when the node is fenced
	stop     context.CancelCauseFunc
	closing  atomic.Bool // failures are no longer retried
	tasks    sync.WaitGroup
	requests chan *request
	urgent   chan struct{} // a caller waits for publication
	appended chan struct{} // an entry is unpublished

	// mu guards the fields below and is never held across I/O.
	mu          sync.RWMutex
	index       *index
	unpublished []appliedEntry
	visible     int64         // last entry that producers and consumers may see
	published   int64         // last entry known to be in the bucket under a valid claim
	progress    chan struct{} // closed and replaced when visible or published advances
	watchers    map[tiers.PartitionID]chan struct{}

	publications []publication    // in order; see deletable
	failures     map[string]error // by operation, while it is being retried
}

// Open loads the index and starts the background tasks. If the bucket's commit log is ahead of the
// Store, as after a rebuild or a restored backup, the commit log wins. Open writes nothing while
// there has been no entry.
func Open(ctx context.Context, o Options) (*WAL, error) {
	o.Config = o.WithDefaults()
	w := &WAL{
		o: o, cache: newBlockCache(o.CacheBytes), index: newIndex(), backlog: backlog{waiting: map[*Log]int64{}}, maxExtents: maxExtents,
		requests: make(chan *request), urgent: make(chan struct{}, 1), appended: make(chan struct{}, 1),
		maxValue: maxValue,
		progress: make(chan struct{}), watchers: map[tiers.PartitionID]chan struct{}{}, failures: map[string]error{},
	}
	w.buffer = buffer{budget: semaphore.NewWeighted(o.BufferBytes), wake: make(chan struct{}, 1), inFlight: map[int64]int{}}
	w.waiting.reports = map[reportKey]producerReport{}
	if err := w.load(ctx); err != nil {
		return nil, tiers.E(tiers.Other, "open the WAL", "", "%w", err)
	}
	w.metrics, w.loaded = newMetrics(w), w.index.seq
	w.life, w.stop = context.WithCancelCause(context.WithoutCancel(ctx))
	p := newPublisher(w)
	for _, task := range []func(){w.commitLoop, w.flushLoop, p.uploadLoop, p.confirmLoop, p.followLoop, p.maintainLoop} {
		w.tasks.Go(task)
	}
	return w, nil
}

// extended reports whether the WAL uses format level 2. The caller holds mu.
func (w *WAL) extended() bool { return w.index.extended || w.o.Extended != nil && w.o.Extended() }

// takeOver lists the commit log, after fencing the generation that last wrote it.
func (w *WAL) takeOver(ctx context.Context) (commitLogNames, error) {
	if w.o.Detached {
		return commitLogNames{}, nil
	}
	names, err := listCommitLog(ctx, w.o.Bucket)
	head := names.head()
	if w.o.PollEvery > 0 { // the nodes of a cluster must agree on a generation even if the claim started over
		w.o.Generation = max(w.o.Generation, head.generation)
	}
	if err != nil || !names.numbered || head.generation == w.o.Generation || !canFence(w.o.Bucket) {
		return names, err
	}
	if err := fence(ctx, w.o.Bucket, head, w.o.CheckClaim); err != nil {
		return names, err
	}
	return listCommitLog(ctx, w.o.Bucket)
}

func (w *WAL) load(ctx context.Context) error {
	names, err := w.takeOver(ctx) // first, so that other nodes cannot advance the commit log beyond the index in between
	if err != nil {
		return err
	}
	if err := w.catchUp(ctx); err != nil {
		return err
	}
	if w.o.Detached { // it continues the current generation, which needs no checkpoint
		w.o.Generation = max(w.o.Generation, w.index.generation)
		return nil
	}
	if names.head().compare(w.index.position) > 0 {
		r, err := replay(ctx, w.o.Bucket, names)
		if err != nil {
			return err
		}
		if err := r.Err(); err != nil {
			return tiers.E(tiers.CorruptMessage, "", "", "%w: restore the objects, or run `strandline recover`, which "+
				"shows what is lost; only `strandline rebuild --in-place --accept-loss` gives that up", err)
		}
		w.o.Log.Info("restored the write-ahead log index from the commit entries in the bucket", "entries", r.index.seq, "partitions", len(r.index.logs))
		r.index.seq = max(r.index.seq, w.index.seq) // the checkpoint must replace every stored entry
		w.index = r.index
	}
	if w.index.extended = w.index.extended || names.numbered; w.index.seq == 0 {
		return nil
	}
	// A generation begins with a checkpoint, so replay ignores what a replaced node writes later.
	w.o.Generation = w.index.beginGeneration(w.o.Generation)
	_, err = w.checkpoint(ctx, w.snapshot())
	return err
}

// Behind reports whether the bucket's commit log has entries that a Store lacks. The arguments are
// the result of reading the whole Store.
func Behind(ctx context.Context, b remote.Bucket, checkpoint []byte, entries [][]byte) (bool, error) {
	stored, err := lastStored(checkpoint, entries)
	if err != nil {
		return false, err
	}
	names, err := listCommitLog(ctx, b)
	return names.head().compare(stored) > 0, err
}

// LastStored returns the number of the last entry of a Store, or 0. The arguments are those of Behind.
func LastStored(checkpoint []byte, entries [][]byte) (int64, error) {
	stored, err := lastStored(checkpoint, entries)
	return stored.seq, err
}

// LastPublished returns the number of the last entry in the bucket, or 0.
func LastPublished(ctx context.Context, b remote.Bucket) (int64, error) {
	names, err := listCommitLog(ctx, b)
	return names.head().seq, err
}

func lastStored(checkpoint []byte, entries [][]byte) (stored position, err error) {
	if n := len(entries); n > 0 {
		err = decode(magicEntry, entries[n-1], stored.layout)
	} else if len(checkpoint) > 0 {
		err = decode(magicCheckpoint, checkpoint, stored.layout)
	}
	if err != nil {
		return stored, unreadable(err)
	}
	return stored, nil
}

// Close writes a final checkpoint and stops the background tasks. Appends that are not acknowledged by
// then fail with an unknown outcome.
func (w *WAL) Close(ctx context.Context) error {
	var err error
	if w.life.Err() == nil {
		w.closing.Store(true)
		k := w.snapshot()
		if err = w.await(ctx, &w.published, k.seq); err == nil && k.seq > w.loaded {
			_, err = w.checkpoint(ctx, k)
		}
	}
	w.stop(tiers.E(tiers.Closed, "", "", "the node is stopping"))
	done := make(chan struct{})
	go func() { w.tasks.Wait(); close(done) }()
	select {
	case <-done:
	case <-ctx.Done(): // a directory bucket can block in a system call
	}
	return err
}

// Err returns the cause if appends are currently failing, and otherwise nil.
func (w *WAL) Err() error {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return cmp.Or(context.Cause(w.life), w.failures[opUpload], w.failures[opCommit], w.failures[opPublish], w.failures[opConfirm])
}

// The operations that are retried until they succeed.
const (
	opUpload  = "upload WAL object"
	opCommit  = "commit WAL entry"
	opPublish = "upload WAL commit log"
	opConfirm = "verify that this node still owns the bucket"
)

// retry calls try until it succeeds or the WAL stops. Skipping a failed step instead would let a
// producer's later batches overtake its earlier ones.
func (w *WAL) retry(op string, try func(context.Context) error) error {
	for retry := pause.Doubling(50*time.Millisecond, 2*time.Second); w.life.Err() == nil; {
		err := try(w.life)
		if tiers.KindOf(err) == tiers.StaleFence {
			w.stop(tiers.E(tiers.NotLeader, op, "", "another node or process took over from this node: %w", err))
		} else if err != nil && w.closing.Load() {
			w.stop(tiers.E(tiers.Closed, op, "", "%w", err))
		}
		if w.life.Err() != nil {
			break
		}
		if w.noteFailure(op, err); err == nil {
			return nil
		}
		retry.Wait(w.life)
	}
	return context.Cause(w.life)
}

func (w *WAL) noteFailure(op string, err error) {
	w.mu.Lock()
	failing := w.failures[op] != nil
	if delete(w.failures, op); err != nil {
		w.failures[op] = tiers.E(tiers.Other, op, "", "%w", err)
		w.metrics.failures.Inc()
	}
	w.mu.Unlock()
	switch {
	case err != nil && !failing:
		w.o.Log.Error("write-ahead log write failed; object-first producers wait while it is retried", "op", op, "err", err)
	case err == nil && failing:
		w.o.Log.Info("write-ahead log writes succeed again", "op", op)
	}
}

// sleep waits for d or for wake. It reports whether the WAL is still running.
func (w *WAL) sleep(d time.Duration, wake <-chan struct{}) bool {
	return pause.Unless(w.life, d, wake)
}

// wait receives from c, or returns why the caller must stop waiting.
func (w *WAL) wait(ctx context.Context, c <-chan struct{}) error {
	select {
	case <-c:
		return nil
	case <-ctx.Done():
	case <-w.life.Done():
	}
	select {
	case <-c:
		return nil
	default:
		return w.interrupted(ctx)
	}
}

func (w *WAL) interrupted(ctx context.Context) error {
	if w.life.Err() != nil {
		return context.Cause(w.life)
	}
	return tiers.E(tiers.TimedOut, "", "", "%w", cmp.Or(w.Err(), context.Cause(ctx)))
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
