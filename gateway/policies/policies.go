package policies

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/gateway/internal/dataset"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/schemaregistry"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers/deleter"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/wasm"
)

// Options configures a Catalog.
type Options struct {
	// Modules opens the module store on first use. The catalog does not close it.
	Modules func() (remote.Bucket, error)
	// Host opens the WebAssembly host on first use.
	Host  func(context.Context) (*wasm.Host, error)
	Grant plugins.Granted
	// Loaded limits the memory of idle policies in bytes, including machine code. 0 means
	// DefaultLoaded.
	Loaded int64
	// Keys are the trusted signing keys. With RequireSignature, only modules that they signed load.
	Keys             Keys
	RequireSignature bool
	// FS holds the directory Journal, which is created with the first entry.
	FS      fsys.FS
	Journal string
	Now     func() time.Time // nil: time.Now
	Log     hclog.Logger

	Cluster    *Cluster              // nil on a single node
	Registerer prometheus.Registerer // nil: metrics are kept, but not exposed

	DataSets *dataset.Store      // nil: a store of the catalog's own, beside the modules
	Format   func() *format.Gate // nil: the format level cannot rise

	Registry           *schemaregistry.Client // nil: only JSON without a schema ID can be decoded
	AllowUnsignedRules bool                   // rules run despite RequireSignature
}

// Catalog manages the policies of a node. It is safe for concurrent use. Loads and journal writes
// run in background goroutines, which Close stops.
type Catalog struct {
	o           Options
	modules     once[remote.Bucket]
	host        once[*wasm.Host]
	interpreter once[*wasm.Host] // fallback for built-in policies
	journal     journal
	published   map[string]int64 // uploaded sizes of the journal files; owned by publishLoop, then Close
	metrics     metrics
	checks      atomic.Pointer[deleter.Checks] // see GuardDeletions

	life    context.Context // cancelled by Close
	endLife context.CancelFunc
	tasks   sync.WaitGroup

	mu          sync.Mutex
	known       map[string]wasm.Inspection // by digest: modules that were read
	versions    map[string]string          // the digests in version objects, by ETag
	loans       map[string]loan            // by digest
	loaded      map[string]*module         // by digest
	downloads   map[string]*download       // by the ID of the data set
	health      map[string]topicHealth     // by topic; unused in a cluster
	revert      map[plugins.Kind]Revert
	rollingBack map[invocation]bool // with partition 0
	uses        map[partition.Policy]*use
}

// New returns a catalog. Nothing is opened before it is needed.
func New(o Options) *Catalog {
	if o.Now == nil {
		o.Now = time.Now
	}
	o.Loaded = cmp.Or(o.Loaded, DefaultLoaded)
	c := &Catalog{
		o: o, metrics: newMetrics(o.Registerer), known: map[string]wasm.Inspection{}, versions: map[string]string{},
		published: map[string]int64{}, loans: map[string]loan{}, loaded: map[string]*module{}, uses: map[partition.Policy]*use{},
		health: map[string]topicHealth{}, revert: map[plugins.Kind]Revert{}, rollingBack: map[invocation]bool{},
		downloads: map[string]*download{},
	}
	if o.DataSets == nil {
		c.o.DataSets = dataset.NewStore(func() (remote.Bucket, error) { return c.modules.get(o.Modules) })
	}
	c.life, c.endLife = context.WithCancel(context.Background())
	c.journal = journal{fs: o.FS, dir: o.Journal, now: o.Now, waiting: make(chan Entry, journalWaits), flushes: make(chan chan struct{})}
	c.tasks.Go(c.journalLoop)
	if o.Cluster != nil {
		c.tasks.Go(c.publishLoop)
	}
	return c
}

// Close cancels loads, flushes the journal and unloads all modules and data sets. Runs in progress continue.
func (c *Catalog) Close(ctx context.Context) error {
	c.endLife()
	c.tasks.Wait()
	if c.o.Cluster != nil {
		if err := c.publishJournal(ctx); err != nil {
			c.o.Log.Warn("policy journal upload failed; it resumes at the next start", "err", err)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.loaded {
		m.free()
	}
	clear(c.loaded)
	clear(c.uses)
	c.o.DataSets.Close()
	return nil
}

// once opens a resource on first use, and retries after a failure.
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
