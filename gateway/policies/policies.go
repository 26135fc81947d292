// Package policies has the retention and compaction policies of a node: the catalog of modules that
// were pushed, and those that are loaded because a topic wants them.
//
// A module is an object policies/<sha256>.wasm in the bucket, or in a folder of the
// data directory where there is no bucket. Its name is the digest of its bytes, which
// is compared each time that they are read; so it never changes, and a topic that names
// it means the same on every node and after a rebuild. Nothing removes modules by
// itself, and nobody one that a topic needs.
//
// Owners: a Catalog may be used by anybody. It loads in goroutines of its own, which
// end with Close; whoever waits for one gives up when its context ends. Another one
// writes the journal (journal.go).
package policies

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/wasm"
)

// Options say what a catalog works with.
type Options struct {
	// Modules opens the place where modules are, when it is needed first. It stays the
	// caller's.
	Modules func() (remote.Bucket, error)
	// Host opens what runs them, likewise.
	Host  func(context.Context) (*wasm.Host, error)
	Grant plugins.Granted
	// Loaded bounds the bytes that policies keep in memory while nobody runs them, machine
	// code included. 0 is DefaultLoaded.
	Loaded int64
	// Keys are of those who may sign modules. With RequireSignature no others are loaded.
	Keys             Keys
	RequireSignature bool
	// FS has the folder Journal, in which the journal is, once there is something in it.
	FS      fsys.FS
	Journal string
	Now     func() time.Time // nil: time.Now
	Log     hclog.Logger

	Registerer prometheus.Registerer // nil: metrics are kept, but not exposed
}

// Catalog has the policies of a node.
type Catalog struct {
	o           Options
	modules     once[remote.Bucket]
	host        once[*wasm.Host]
	interpreter once[*wasm.Host] // of policies of the program, where host cannot
	journal     journal
	metrics     metrics

	life    context.Context // of loads
	endLife context.CancelFunc
	tasks   sync.WaitGroup

	mu       sync.Mutex
	known    map[string]wasm.Inspection // by digest: modules that were read
	versions map[string]string          // digests that objects of versions have, by ETag
	loans    map[string]loan            // by digest
	loaded   map[string]*module         // by digest
	failing  map[asking]failing
	tenures  map[tenant]tenure
	reverted map[string]Reverted // by topic
	revert   Revert
	uses     map[partition.Policy]*use
}

// New returns a catalog. Nothing is opened before it is needed.
func New(o Options) *Catalog {
	if o.Now == nil {
		o.Now = time.Now
	}
	o.Loaded = cmp.Or(o.Loaded, DefaultLoaded)
	c := &Catalog{o: o, loaded: map[string]*module{}, failing: map[asking]failing{}, tenures: map[tenant]tenure{}, reverted: map[string]Reverted{}, metrics: newMetrics(o.Registerer), known: map[string]wasm.Inspection{}, versions: map[string]string{}, loans: map[string]loan{}, uses: map[partition.Policy]*use{}}
	c.life, c.endLife = context.WithCancel(context.Background())
	c.journal = journal{fs: o.FS, dir: o.Journal, now: o.Now, waiting: make(chan Entry, journalWaits), flushes: make(chan chan struct{})}
	c.tasks.Go(c.keepJournal)
	return c
}

// Close ends loads and frees what is loaded. Runs that have begun end by themselves.
func (c *Catalog) Close(context.Context) error {
	c.endLife()
	c.tasks.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.loaded {
		m.free()
	}
	clear(c.loaded)
	clear(c.uses)
	return nil
}

// once opens something when it is needed first, and again after a failure.
type once[T any] struct {
	mu   sync.Mutex
	open bool
	v    T
}

func (o *once[T]) get(open func() (T, error)) (T, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.open {
		return o.v, nil
	}
	v, err := open()
	o.v, o.open = v, err == nil
	return v, err
}

var errClosed = errors.New("the node is stopping")
