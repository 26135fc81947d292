package policies

import (
	"context"
	"strings"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/builtin"
	"github.com/strandline-io/strandline/wasm"
)

// builtinPrefix marks the pseudo-digest of a built-in policy. An upgrade may replace the module,
// but a change of behaviour requires a new name.
const builtinPrefix = "builtin:"

// builtIns lists the built-in policies.
func (c *Catalog) builtIns(ctx context.Context) []Module {
	var out []Module
	for _, name := range append(builtin.Names(), builtin.CompactionNames()...) {
		out = append(out, c.Inspect(ctx, builtinPrefix+name))
	}
	return out
}

// source pairs a module with its grant. The operator's grant does not restrict built-in policies.
func (c *Catalog) source(digest string, module []byte) wasm.Source {
	if strings.HasPrefix(digest, builtinPrefix) {
		return wasm.Source{Module: module, Grant: plugins.Granted{Capabilities: []plugins.Capability{plugins.MayExpire, plugins.MayDropLatest}, Limits: plugins.DefaultLimits()}}
	}
	name, once := strings.CutPrefix(digest, lent)
	return wasm.Source{Module: module, Digest: name, Grant: c.o.Grant, Once: once}
}

// onHost calls load with the host. A built-in policy falls back to the interpreter if it cannot be
// compiled, for example on a full disk.
func (c *Catalog) onHost(ctx context.Context, digest string, load func(*wasm.Host) error) error {
	host, err := c.host.get(func() (*wasm.Host, error) { return c.o.Host(ctx) })
	if err == nil {
		err = load(host)
	}
	class := plugins.ClassOf(err)
	if err == nil || !strings.HasPrefix(digest, builtinPrefix) || class != "" && class != plugins.Compile || ctx.Err() != nil {
		return err
	}
	c.o.Log.Warn("failed to compile a built-in policy; using the slower interpreter", "policy", digest, "err", err)
	host, err = c.interpreter.get(func() (*wasm.Host, error) {
		return wasm.Open(ctx, wasm.Config{Interpret: true, Memory: 64 << 20, Running: 1, Log: c.o.Log})
	})
	if err != nil {
		return err
	}
	return load(host)
}
