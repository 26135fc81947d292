package policies

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/stall"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/wasm"
)

const (
	loadTime       = 10 * time.Minute // how long a load may download nothing, which covers compiling on a busy machine
	loadRetryDelay = 30 * time.Second // how long a failed load is cached

	// DefaultLoaded is the default memory limit for idle policies. It fits a dozen Go modules, or
	// thousands in C or Rust.
	DefaultLoaded = 256 << 20
	useSize       = 4 << 10 // approximate bytes of a use, without settings and module
)

// module is a compiled or compiling module, shared by all its settings.
type module struct {
	ready  chan struct{} // closed when the other fields are set
	module *wasm.Module
	err    error
	at     time.Time // when it failed
}

// use is a policy with its settings, loaded or about to be.
type use struct {
	ready  chan struct{} // closed when policy or err is set
	policy *wasm.Policy
	err    error

	// Guarded by the catalog.
	at      time.Time // when it was used last, or failed
	users   int       // callers that wait for it or run it, which prevents eviction
	decides bool      // used by a topic, not only by dry runs
}

func done(ready chan struct{}) bool {
	select {
	case <-ready:
		return true
	default:
		return false
	}
}

func (m *module) failed() bool { return done(m.ready) && m.err != nil }

func (u *use) failed() bool { return done(u.ready) && u.err != nil }

// size returns the memory of the compiled module, or 0.
func (m *module) size() int64 {
	if !done(m.ready) || m.err != nil {
		return 0
	}
	return m.module.Size()
}

func (m *module) free() {
	if done(m.ready) && m.err == nil {
		m.module.Close()
	}
}

// Try loads, configures and self-tests a retention policy. An unusable policy is an error of kind
// InvalidConfig with a failure class.
func (c *Catalog) Try(ctx context.Context, p partition.Policy) error {
	return c.try(ctx, p, plugins.Retention)
}

func (c *Catalog) try(ctx context.Context, p partition.Policy, kind plugins.Kind) error {
	const op = "attach policy"
	c.Forgive(p.Module) // the operator may have fixed the cause
	needsValues := false
	err := c.with(ctx, p, true, func(policy *wasm.Policy) error {
		needsValues = policy.Manifest.Needs.DataSetValues
		return cmp.Or(checkKind(policy, kind), checkDataSet(policy.Manifest, kind, p))
	})
	switch {
	case err == nil && needsValues:
		return c.checkValues(ctx, p.DataSet)
	case err == nil:
		return nil
	case plugins.ClassOf(err) == plugins.Busy:
		return tiers.E(tiers.TimedOut, op, p.Module, "the policy cannot be loaded now; retry later: %w", err)
	case plugins.ClassOf(err) == "" && tiers.KindOf(err) != tiers.Other:
		return err
	}
	return tiers.E(tiers.InvalidConfig, op, p.Module, "%w", err)
}

// with loads a policy if necessary and keeps it loaded while f runs.
func (c *Catalog) with(ctx context.Context, p partition.Policy, decides bool, f func(*wasm.Policy) error) error {
	u, err := c.use(p, decides)
	if err != nil {
		return err
	}
	defer c.leave(u)
	select {
	case <-u.ready:
	case <-ctx.Done():
		return plugins.Fail(plugins.Busy, "the policy is still being loaded: %w", context.Cause(ctx))
	}
	if u.err != nil {
		return u.err
	}
	return f(u.policy)
}

// use acquires a reference to a policy and starts to load it if necessary. Call leave afterwards.
func (c *Catalog) use(p partition.Policy, decides bool) (*use, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.life.Err() != nil {
		return nil, tiers.E(tiers.Closed, "load policy", p.Module, "%w", errClosed)
	}
	u := c.uses[p]
	if u == nil || u.failed() && c.o.Now().Sub(u.at) >= loadRetryDelay {
		u = &use{ready: make(chan struct{}), users: 1}
		c.uses[p] = u
		c.tasks.Go(func() {
			ctx, cancel := stall.After(c.life, loadTime)
			defer cancel()
			policy, err := c.load(ctx, p)
			c.mu.Lock()
			defer c.mu.Unlock()
			u.policy, u.err, u.at = policy, err, c.o.Now()
			u.users--
			close(u.ready)
			c.evictIdle()
		})
	}
	u.users++
	u.decides = u.decides || decides
	return u, nil
}

// leave releases a reference.
func (c *Catalog) leave(u *use) {
	c.mu.Lock()
	defer c.mu.Unlock()
	u.users--
	if !u.failed() {
		u.at = c.o.Now()
	}
	c.evictIdle()
}

// evictIdle unloads idle policies until they fit the memory limit: first those used only for dry
// runs, then the least recently used. c.mu must be held.
func (c *Catalog) evictIdle() {
	size, uses, busy := int64(0), map[string]int{}, map[string]bool{}
	var idle []partition.Policy
	for p, u := range c.uses {
		uses[p.Module]++
		if u.users > 0 {
			busy[p.Module] = true
			continue
		}
		idle = append(idle, p)
		size += useSize + int64(len(p.Settings))
	}
	for digest, m := range c.loaded {
		switch {
		case uses[digest] == 0:
			c.free(digest)
		case !busy[digest]:
			size += m.size()
		}
	}
	if size <= c.o.Loaded {
		return
	}
	slices.SortFunc(idle, func(a, b partition.Policy) int { return c.uses[a].compare(c.uses[b]) })
	for _, p := range idle {
		if size <= c.o.Loaded {
			return
		}
		delete(c.uses, p)
		size -= useSize + int64(len(p.Settings))
		if uses[p.Module]--; uses[p.Module] == 0 {
			size -= c.free(p.Module)
		}
	}
}

// compare is negative if u should be evicted before other.
func (u *use) compare(other *use) int {
	if u.decides != other.decides {
		if other.decides {
			return -1
		}
		return 1
	}
	return u.at.Compare(other.at)
}

// free unloads a module and returns its size. c.mu must be held.
func (c *Catalog) free(digest string) (size int64) {
	if m := c.loaded[digest]; m != nil {
		size = m.size()
		m.free()
		delete(c.loaded, digest)
	}
	return size
}

func (c *Catalog) load(ctx context.Context, p partition.Policy) (*wasm.Policy, error) {
	m, err := c.module(ctx, p.Module)
	if err != nil {
		return nil, err
	}
	return m.With(ctx, []byte(p.Settings))
}

// module returns a compiled module. Concurrent callers share one compilation.
func (c *Catalog) module(ctx context.Context, digest string) (*wasm.Module, error) {
	c.mu.Lock()
	m := c.loaded[digest]
	first := m == nil || m.failed() && c.o.Now().Sub(m.at) >= loadRetryDelay
	if first {
		m = &module{ready: make(chan struct{})}
		c.loaded[digest] = m
	}
	c.mu.Unlock()
	if first {
		m.module, m.err = c.compile(ctx, digest)
		m.at = c.o.Now()
		close(m.ready)
	}
	select {
	case <-m.ready:
		return m.module, m.err
	case <-ctx.Done():
		return nil, plugins.Fail(plugins.Busy, "the policy is still being compiled: %w", context.Cause(ctx))
	}
}

func (c *Catalog) compile(ctx context.Context, digest string) (*wasm.Module, error) {
	raw, err := c.read(ctx, digest)
	if err != nil {
		return nil, err
	}
	var m *wasm.Module
	err = c.onHost(ctx, digest, func(h *wasm.Host) (err error) {
		m, err = h.Compile(ctx, c.source(digest, raw))
		return err
	})
	return m, err
}

func checkKind(p *wasm.Policy, kind plugins.Kind) error {
	if !p.Manifest.Decides(kind) {
		return plugins.Fail(plugins.ABI, "%s is not a %s policy", p, kind)
	}
	return nil
}

// Retain implements partition.Policies.
func (c *Catalog) Retain(ctx context.Context, p partition.Policy, pass *plugins.Pass) (partition.Answer, error) {
	return c.retain(ctx, p, pass, partition.RoleActive)
}

// Shadow implements partition.Policies.
func (c *Catalog) Shadow(ctx context.Context, p partition.Policy, pass *plugins.Pass) (partition.Answer, error) {
	return c.retain(ctx, p, pass, partition.RoleShadow)
}

// RetainOnFollower is Retain for a replica that only evicts. Its failures are neither counted nor journaled.
func (c *Catalog) RetainOnFollower(
	ctx context.Context, p partition.Policy, pass *plugins.Pass,
) (partition.Answer, error) {
	return c.invoke(ctx, p, pass, true)
}

func (c *Catalog) retain(ctx context.Context, p partition.Policy, pass *plugins.Pass, role partition.PolicyRole) (partition.Answer, error) {
	if pass.Flags&plugins.PassDryRun != 0 {
		return c.invoke(ctx, p, pass, false)
	}
	in := invocation{p, tiers.TopicPartition{Topic: pass.Topic, Partition: pass.Partition}, plugins.Retention, role}
	if err := c.checkQuarantine(in, pass); err != nil {
		return partition.Answer{}, err
	}
	a, err := c.invoke(ctx, p, pass, true)
	reported := c.recordResult(in, pass, err)
	if class := plugins.ClassOf(err); err != nil && class != plugins.Busy && c.life.Err() == nil {
		c.noteFailure(in, pass, class, reported)
	}
	return a, reported
}

func (c *Catalog) invoke(ctx context.Context, p partition.Policy, pass *plugins.Pass, decides bool) (a partition.Answer, err error) {
	err = c.with(ctx, p, decides, func(policy *wasm.Policy) error {
		if err := checkKind(policy, plugins.Retention); err != nil {
			return err
		}
		set, err := c.loadDataSet(ctx, policy.Manifest, plugins.Retention, p)
		if err != nil {
			return err
		}
		r, err := policy.Begin(ctx)
		if err != nil {
			return err
		}
		r.UseDataSet(set)
		began := time.Now()
		a.Decisions, err = r.Retain(pass)
		took := time.Since(began)
		a.Reasons = policy.Manifest.Reasons
		used := r.Close()
		if pass.Flags&plugins.PassDryRun == 0 && !strings.HasPrefix(p.Module, lent) { // a trial is not counted
			c.metrics.observe(policy.Manifest, took, used, err)
		}
		return err
	})
	return a, err
}
