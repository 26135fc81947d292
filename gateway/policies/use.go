package policies

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/wasm"
)

const (
	loadTime = time.Minute      // that a load may take, its compiler and the bucket included
	tryAgain = 30 * time.Second // after a load that failed: many partitions may ask

	// DefaultLoaded is what policies that nobody runs may keep in memory: a dozen that are
	// written in Go, or thousands in C or Rust.
	DefaultLoaded = 256 << 20
	useSize       = 4 << 10 // bytes, about, of a use without its settings and its module
)

// module is a module that was compiled, or is about to be: one for all settings.
type module struct {
	ready  chan struct{} // closed once the rest is there
	module *wasm.Module
	err    error
	at     time.Time // when it failed
}

// use is a policy with its settings, loaded or about to be.
type use struct {
	ready  chan struct{} // closed once policy or err is there
	policy *wasm.Policy
	err    error

	// Guarded by the catalog.
	at      time.Time // when it was used last, or failed
	users   int       // who wait for it, or run it: it stays for them
	decides bool      // for a topic; else there were only dry runs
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

// size is what the module takes in memory, once it is there.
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

// Try sees that a topic can have a policy: it is loaded, tried and given its settings.
// What cannot be is InvalidConfig, with the class of the failure.
func (c *Catalog) Try(ctx context.Context, p partition.Policy) error {
	return c.try(ctx, p, plugins.Retention)
}

func (c *Catalog) try(ctx context.Context, p partition.Policy, kind plugins.Kind) error {
	const op = "attach policy"
	c.Forgive(p.Module) // whoever attaches it has perhaps seen to that
	err := c.with(ctx, p, true, func(policy *wasm.Policy) error { return checkKind(policy, kind) })
	switch {
	case err == nil:
		return nil
	case plugins.ClassOf(err) == plugins.Busy:
		return tiers.E(tiers.TimedOut, op, p.Module, "it is being loaded, try again: %w", err)
	case plugins.ClassOf(err) == "" && tiers.KindOf(err) != tiers.Other:
		return err
	}
	return tiers.E(tiers.InvalidConfig, op, p.Module, "%w", err)
}

// with does something with a policy, which is loaded if need be and stays until f is done.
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

// use returns the use of a policy, and has it loaded if there is none. It ends with leave.
func (c *Catalog) use(p partition.Policy, decides bool) (*use, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.life.Err() != nil {
		return nil, tiers.E(tiers.Closed, "load policy", p.Module, "%w", errClosed)
	}
	u := c.uses[p]
	if u == nil || u.failed() && c.o.Now().Sub(u.at) >= tryAgain {
		u = &use{ready: make(chan struct{}), users: 1}
		c.uses[p] = u
		c.tasks.Go(func() {
			ctx, cancel := context.WithTimeout(c.life, loadTime)
			defer cancel()
			policy, err := c.load(ctx, p)
			c.mu.Lock()
			defer c.mu.Unlock()
			u.policy, u.err, u.at = policy, err, c.o.Now()
			u.users--
			close(u.ready)
			c.makeRoom()
		})
	}
	u.users++
	u.decides = u.decides || decides
	return u, nil
}

// leave ends a use, and makes room.
func (c *Catalog) leave(u *use) {
	c.mu.Lock()
	defer c.mu.Unlock()
	u.users--
	if !u.failed() {
		u.at = c.o.Now()
	}
	c.makeRoom()
}

// makeRoom frees policies that nobody runs until the others that nobody runs keep to the
// limit: those that had only dry runs first, and what was not used for the longest time.
// It is called with the lock.
func (c *Catalog) makeRoom() {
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

// compare is negative if u is to go before other.
func (u *use) compare(other *use) int {
	if u.decides != other.decides {
		if other.decides {
			return -1
		}
		return 1
	}
	return u.at.Compare(other.at)
}

// free frees a module and returns its size. It is called with the lock.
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

// module returns a compiled module. The first who wants it compiles it for all.
func (c *Catalog) module(ctx context.Context, digest string) (*wasm.Module, error) {
	c.mu.Lock()
	m := c.loaded[digest]
	first := m == nil || m.failed() && c.o.Now().Sub(m.at) >= tryAgain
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
		return plugins.Fail(plugins.ABI, "%s does not decide about %s", p, kind)
	}
	return nil
}

// Retain implements partition.Policies.
func (c *Catalog) Retain(ctx context.Context, p partition.Policy, pass *plugins.Pass) (partition.Answer, error) {
	return c.retain(ctx, p, pass, false)
}

// Shadow implements partition.Policies.
func (c *Catalog) Shadow(ctx context.Context, p partition.Policy, pass *plugins.Pass) (partition.Answer, error) {
	return c.retain(ctx, p, pass, true)
}

func (c *Catalog) retain(ctx context.Context, p partition.Policy, pass *plugins.Pass, shadow bool) (partition.Answer, error) {
	if pass.Flags&plugins.PassDryRun != 0 {
		return c.ask(ctx, p, pass, false)
	}
	who := asking{p, tiers.TopicPartition{Topic: pass.Topic, Partition: pass.Partition}}
	if err := c.quarantined(who); err != nil {
		if !shadow {
			c.serve(who, pass, err)
		}
		return partition.Answer{}, err
	}
	a, err := c.ask(ctx, p, pass, true)
	told := c.count(who, err)
	if !shadow && (err == nil || plugins.ClassOf(err).OwnFault()) {
		c.serve(who, pass, err)
	}
	if class := plugins.ClassOf(err); err != nil && class != plugins.Busy && c.life.Err() == nil {
		c.noteFailure(p, pass, shadow, class, told)
	}
	return a, told
}

func (c *Catalog) ask(ctx context.Context, p partition.Policy, pass *plugins.Pass, decides bool) (a partition.Answer, err error) {
	err = c.with(ctx, p, decides, func(policy *wasm.Policy) error {
		if err := checkKind(policy, plugins.Retention); err != nil {
			return err
		}
		r, err := policy.Begin(ctx)
		if err != nil {
			return err
		}
		began := time.Now()
		a.Decisions, err = r.Retain(pass)
		took := time.Since(began)
		a.Reasons = policy.Manifest.Reasons
		if used := r.Close(); !strings.HasPrefix(p.Module, lent) { // whoever tries a module makes no series of metrics
			c.metrics.asked(policy.Manifest, took, used, err)
		}
		return err
	})
	return a, err
}
