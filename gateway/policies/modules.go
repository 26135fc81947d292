package policies

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/builtin"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/wasm"
)

// MaxModule is the maximum size of a module in bytes.
const MaxModule = wasm.MaxModule

// prefix is the key prefix of modules and their related objects (docs/internals/format/policy-modules.md).
const prefix = "policies/"

var (
	moduleKey  = regexp.MustCompile(`^policies/([0-9a-f]{64})\.wasm$`)
	digestForm = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)
)

func keyOf(digest string) string { return prefix + strings.TrimPrefix(digest, "sha256:") + ".wasm" }

// Module describes a pushed or built-in policy.
type Module struct {
	wasm.Inspection
	PushedAt time.Time
	Signed   *bool // by one of Options.Keys; nil without keys and for built-in policies
	Replaced bool  // NAME@VERSION now identifies another module
	Err      error // set if the module is unusable; only Digest is valid then
}

// String returns NAME@VERSION.
func (m Module) String() string { return m.Manifest.Name + "@" + m.Manifest.Version }

// List returns the pushed and built-in policies, sorted by name, version and digest.
func (c *Catalog) List(ctx context.Context) ([]Module, error) {
	b, err := c.modules.get(c.o.Modules)
	if err != nil {
		return nil, err
	}
	out := c.builtIns(ctx)
	digests := map[string]string{} // NAME@VERSION to a digest
	for _, m := range out {
		digests[m.String()] = m.Digest
	}
	for o, err := range b.List(ctx, remote.ListOptions{Prefix: prefix}) {
		if err != nil {
			return nil, tiers.E(tiers.RemoteUnavailable, "list policies", b.String(), "%w", err)
		}
		if m := moduleKey.FindStringSubmatch(o.Key); m != nil {
			one, err := c.listed(ctx, b, "sha256:"+m[1], o)
			if err != nil {
				return nil, err
			}
			out = append(out, one)
		} else if name := versionIn(o.Key); name != "" {
			digest, err := c.versionAt(ctx, b, o.Key, o.ETag)
			if err != nil {
				return nil, err
			}
			if digest != "" {
				digests[name] = digest
			}
		} // other objects are ignored
	}
	for i := range out {
		digest, ok := digests[out[i].String()] // modules of early versions have no version object
		out[i].Replaced = ok && digest != out[i].Digest
	}
	slices.SortFunc(out, func(a, b Module) int {
		return strings.Compare(a.String()+a.Digest, b.String()+b.Digest)
	})
	return out, nil
}

// listed describes the module in an object. It fails only if the bucket is unavailable.
func (c *Catalog) listed(ctx context.Context, b remote.Bucket, digest string, o remote.Object) (Module, error) {
	found, err := c.inspect(ctx, digest)
	if tiers.KindOf(err) == tiers.RemoteUnavailable {
		return Module{}, err
	}
	if err != nil {
		found = wasm.Inspection{Digest: digest, Size: int(o.Size)}
	}
	out := Module{Inspection: found, PushedAt: o.Modified, Err: err}
	if len(c.o.Keys) > 0 {
		out.Signed = c.ifKeys(c.checkSignature(ctx, b, digest) == nil)
	}
	return out, nil
}

// ifKeys returns the value of Module.Signed.
func (c *Catalog) ifKeys(yes bool) *bool {
	if len(c.o.Keys) == 0 {
		return nil
	}
	return &yes
}

// inspect describes a module and caches the result.
func (c *Catalog) inspect(ctx context.Context, digest string) (wasm.Inspection, error) {
	c.mu.Lock()
	found, ok := c.known[digest]
	c.mu.Unlock()
	if ok {
		return found, nil
	}
	module, err := c.read(ctx, digest)
	if err != nil {
		return found, err
	}
	if found, err = wasm.Inspect(module); err != nil {
		return found, err
	}
	found.Digest = digest
	c.mu.Lock()
	defer c.mu.Unlock()
	c.known[digest] = found
	return found, nil
}

// read returns the verified bytes of a module.
func (c *Catalog) read(ctx context.Context, digest string) (module []byte, err error) {
	if name, ok := strings.CutPrefix(digest, builtinPrefix); ok {
		return builtin.Module(name)
	}
	if name, ok := strings.CutPrefix(digest, lent); ok {
		return c.borrow(name)
	}
	b, err := c.modules.get(c.o.Modules)
	if err != nil {
		return nil, err
	}
	if c.o.RequireSignature {
		if err := c.checkSignature(ctx, b, digest); err != nil {
			return nil, err
		}
	}
	_, corrupt, err := remote.ReadSound(ctx, b, keyOf(digest), wasm.MaxModule, func(raw []byte) error {
		if got := wasm.DigestOf(raw); got != digest {
			return fmt.Errorf("the stored bytes do not match the module's digest: they have digest %s", got)
		}
		module = raw
		return nil
	})
	switch {
	case err != nil:
		return nil, tiers.E(tiers.RemoteUnavailable, "read policy", digest, "%w", err)
	case errors.Is(corrupt, remote.ErrNotFound):
		return nil, missing(digest)
	case corrupt != nil:
		return nil, plugins.Fail(plugins.Digest, "module %s is corrupt; push it again with `strandline policy push FILE`: %w", digest, corrupt)
	}
	return module, nil
}

// Named returns the policy for a name or digest and its settings.
func (c *Catalog) Named(ctx context.Context, name, settings string) (partition.Policy, error) {
	digest, err := c.Resolve(ctx, name)
	if err != nil {
		return partition.Policy{}, err
	}
	return c.policyOf("find policy", digest, settings)
}

func (c *Catalog) policyOf(op, digest, settings string) (partition.Policy, error) {
	config, err := plugins.Canonical([]byte(settings), c.o.Grant.Limits.ConfigBytes)
	if err != nil {
		return partition.Policy{}, tiers.E(tiers.InvalidConfig, op, digest, "%w", err)
	}
	return partition.Policy{Module: digest, Settings: string(config)}, nil
}

func missing(digest string) error {
	return plugins.Fail(plugins.Missing, "module %s not found; push it with `strandline policy push FILE`", digest)
}

// Inspect describes a module without running it.
func (c *Catalog) Inspect(ctx context.Context, digest string) Module {
	found, err := c.inspect(ctx, digest)
	if err != nil {
		found.Digest = digest
	}
	return Module{Inspection: found, Err: err}
}

// Name returns the NAME@VERSION of a module, empty if it cannot be read.
func (c *Catalog) Name(ctx context.Context, digest string) string {
	if m := c.Inspect(ctx, digest); m.Err == nil {
		return m.String()
	}
	return ""
}

// Resolve returns the digest for a digest, NAME or NAME@VERSION. An unknown or ambiguous name is an
// error of kind InvalidConfig.
func (c *Catalog) Resolve(ctx context.Context, policy string) (digest string, err error) {
	if digestForm.MatchString(policy) || strings.HasPrefix(policy, builtinPrefix) {
		return policy, nil
	}
	all, err := c.List(ctx)
	if err != nil {
		return "", err
	}
	var named, fit []string
	for _, m := range all {
		if m.Err != nil || m.Replaced {
			continue
		}
		named = append(named, m.String())
		if policy == m.String() || policy == m.Manifest.Name {
			digest = m.Digest
			fit = append(fit, m.String()+" "+m.Digest)
		}
	}
	switch {
	case len(fit) == 1:
		return digest, nil
	case len(fit) > 1:
		return "", tiers.E(tiers.InvalidConfig, "find policy", policy, "the name is ambiguous; give a version or digest (%s)", strings.Join(fit, ", "))
	}
	return "", tiers.E(tiers.InvalidConfig, "find policy", policy, "no such policy (available: %s); push it with `strandline policy push FILE`", strings.Join(named, ", "))
}
