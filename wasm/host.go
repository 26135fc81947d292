package wasm

import (
	"context"
	"errors"
	"runtime"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/semaphore"

	"github.com/strandline-io/strandline/tiers"
)

// Config configures a Host.
type Config struct {
	// Dir caches machine code. It is created if necessary, with access for its owner only.
	Dir string
	// Compiler should be a Child unless all modules are trusted.
	Compiler Compiler
	// Interpret runs modules without compiling them, 25 to 75 times slower, and ignores Dir and
	// Compiler. It is implied where the engine cannot generate machine code.
	Interpret bool
	// Memory limits the total memory of all instances in bytes. The default is 512 MiB.
	Memory int64
	// Running limits concurrent calls. The default is half the number of CPUs.
	Running int
	Log     hclog.Logger
}

// Host runs policies. Use one per process, so that its limits apply to the whole process.
type Host struct {
	conf    Config
	cache   *cache // nil if modules are interpreted
	memory  *semaphore.Weighted
	running *semaphore.Weighted
	regions regions
}

// Open returns a host.
func Open(ctx context.Context, conf Config) (*Host, error) {
	if conf.Memory == 0 {
		conf.Memory = 512 << 20
	}
	if conf.Running == 0 {
		conf.Running = max(1, runtime.GOMAXPROCS(0)/2)
	}
	if conf.Log == nil || !conf.Interpret && (conf.Dir == "" || conf.Compiler == nil) {
		return nil, errors.New("internal error: the policy runtime was configured without a logger, a cache directory or a compiler")
	}
	h := &Host{conf: conf, memory: semaphore.NewWeighted(conf.Memory), running: semaphore.NewWeighted(int64(conf.Running))}
	if !conf.Interpret {
		var err error
		if h.cache, err = openCache(ctx, conf.Dir, conf.Compiler); err != nil {
			return nil, tiers.E(tiers.StorageFailed, "open policy code cache", conf.Dir, "%w", err)
		}
		if h.cache.machine == "" {
			conf.Log.Warn("policy compilation is unavailable on this machine; using the slower interpreter")
			h.cache = nil
		}
	}
	return h, nil
}
