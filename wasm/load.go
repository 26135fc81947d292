package wasm

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"

	"github.com/tetratelabs/wazero"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

// Source is a policy as an operator configures it.
type Source struct {
	Module []byte
	Digest string // the expected digest, as DigestOf returns it; empty if it is not pinned
	Config []byte // settings as a JSON object; empty is {}
	Grant  plugins.Granted
	Once   bool // do not cache the machine code on disk
}

// Module is a compiled module. Policies with different settings share it.
type Module struct {
	Manifest plugins.Manifest
	Digest   string // as in Source

	host     *Host
	limits   plugins.Limits
	engine   *engine
	compiled wazero.CompiledModule
	size     int64

	mu     sync.Mutex
	users  int // runs, and one for the module itself until Close
	closed bool
}

// Policy is a module with settings that has passed its self-test. It is closed with its module.
type Policy struct {
	*Module
	config []byte
}

// Load validates, compiles, configures and self-tests a module.
func (h *Host) Load(ctx context.Context, src Source) (*Policy, error) {
	m, err := h.Compile(ctx, src)
	if err != nil {
		return nil, err
	}
	p, err := m.With(ctx, src.Config)
	if err != nil {
		m.Close()
	}
	return p, err
}

// Compile validates and compiles a module. It ignores src.Config; see Module.With.
func (h *Host) Compile(ctx context.Context, src Source) (*Module, error) {
	if len(src.Module) > MaxModule { // before hashing it
		return nil, tiers.E(tiers.InvalidConfig, "load policy", "", "%w", plugins.Fail(plugins.Scan, "the module has %d bytes; the limit is %d", len(src.Module), MaxModule))
	}
	m := &Module{host: h, Digest: DigestOf(src.Module), users: 1}
	if err := m.load(ctx, src); err != nil {
		if m.engine != nil {
			m.Close()
		}
		return nil, tiers.E(tiers.InvalidConfig, "load policy", m.String(), "%w", err)
	}
	return m, nil
}

// With configures and self-tests the module. The settings are a JSON object; empty means {}.
func (m *Module) With(ctx context.Context, config []byte) (*Policy, error) {
	config, err := plugins.Canonical(config, m.limits.ConfigBytes)
	out := &Policy{m, config}
	if err == nil {
		err = out.selfTest(ctx)
	}
	if err != nil {
		return nil, tiers.E(tiers.InvalidConfig, "load policy", m.String(), "%w", err)
	}
	return out, nil
}

func (m *Module) load(ctx context.Context, src Source) error {
	if src.Digest != "" && src.Digest != m.Digest {
		return plugins.Fail(plugins.Digest, "the module does not match the pinned digest %s; use that module or change the pin", src.Digest)
	}
	scan, man, err := read(src.Module)
	if err != nil {
		return err
	}
	m.Manifest = man
	if m.limits, err = src.Grant.Settle(m.Manifest); err != nil {
		return err
	}
	if scan.Pages > m.limits.MemoryPages {
		return plugins.Fail(plugins.Grant, "the module starts with %d pages of memory (64 KiB each), but the limit is %d; raise policies.memory_bytes", scan.Pages, m.limits.MemoryPages)
	}
	if int64(m.limits.MemoryPages)*plugins.PageSize > m.host.conf.Memory {
		return plugins.Fail(plugins.Grant, "the policy's memory limit of %d pages (64 KiB each) exceeds the node's total memory budget for policies", m.limits.MemoryPages)
	}
	return m.compile(ctx, scan.Code, !src.Once)
}

// compile loads the machine code, and recompiles once if the engine rejects the cached files.
func (m *Module) compile(ctx context.Context, code []byte, keep bool) error {
	err := m.open(ctx, code, keep)
	if err != nil && m.engine != nil && m.host.cache != nil {
		err = errors.Join(m.engine.Close(ctx), m.host.cache.evict(code), m.open(ctx, code, keep))
	}
	if err != nil && plugins.ClassOf(err) == "" {
		err = plugins.Fail(plugins.Compile, "%w", err)
	}
	return err
}

func (m *Module) open(ctx context.Context, code []byte, keep bool) (err error) {
	m.engine = nil
	codeDir := ""
	if m.host.cache != nil {
		if codeDir, err = m.host.cache.codeDir(ctx, code, keep); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, m.host.cache.leave(codeDir)) }()
	}
	e, err := newEngine(ctx, codeDir)
	if err != nil {
		return err
	}
	m.engine = e
	if err := provide(ctx, e); err != nil {
		return err
	}
	if m.compiled, err = e.CompileModule(ctx, code); err != nil {
		return err
	}
	m.compiled.ExportedFunctions() // builds the engine's function list now, not during the first trap
	m.size, err = inMemory(codeDir, len(code))
	return err
}

// inMemory estimates the memory of a compiled module: its machine code plus the engine's copy of
// the module. An interpreted module is much larger. The factors were measured with Go modules.
func inMemory(codeDir string, code int) (int64, error) {
	if codeDir == "" {
		return 24 * int64(code), nil
	}
	names, err := files(codeDir)
	size := 2 * int64(code)
	for _, name := range names {
		st, err := os.Stat(filepath.Join(codeDir, name))
		if err != nil {
			return 0, err
		}
		size += st.Size()
	}
	return size, err
}

// Size estimates the memory of the compiled module in bytes, excluding instances.
func (m *Module) Size() int64 { return m.size }

// String returns the name, the version and a prefix of the digest.
func (m *Module) String() string {
	const short = len("sha256:") + 8
	if m.Manifest.Name == "" {
		return m.Digest[:short]
	}
	return m.Manifest.Name + "@" + m.Manifest.Version + " " + m.Digest[:short]
}

// Close closes the module and all its policies. It is freed when the last run in progress ends.
func (m *Module) Close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.closed {
		m.closed = true
		m.leave()
	}
}

// enter counts a run, unless the policy was closed.
func (m *Module) enter() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.closed {
		m.users++
	}
	return !m.closed
}

// leave releases a reference. The lock must be held.
func (m *Module) leave() {
	if m.users--; m.users == 0 {
		if err := m.engine.Close(context.Background()); err != nil {
			m.host.conf.Log.Error("failed to close a policy module", "policy", m.String(), "err", err)
		}
	}
}
