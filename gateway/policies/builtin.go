package policies

import (
	"context"
	"strings"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/builtin"
	"github.com/strandline-io/strandline/wasm"
)

// ours begins what stands for the digest of a policy that is part of the program. It
// means the module that the running program has under that name, so an upgrade may
// bring another one: never with another rule, which would get another name.
const ours = "builtin:"

// builtIns lists the policies of the program.
func (c *Catalog) builtIns(ctx context.Context) []Module {
	var out []Module
	for _, name := range append(builtin.Names(), builtin.CompactionNames()...) {
		out = append(out, c.Inspect(ctx, ours+name))
	}
	return out
}

// source is a module as a host takes it. What the operator grants is for strangers: those
// of the program always have what they need.
func (c *Catalog) source(digest string, module []byte) wasm.Source {
	if strings.HasPrefix(digest, ours) {
		return wasm.Source{Module: module, Grant: plugins.Granted{Capabilities: []plugins.Capability{plugins.MayExpire, plugins.MayDropLatest}, Limits: plugins.DefaultLimits()}}
	}
	name, once := strings.CutPrefix(digest, lent)
	return wasm.Source{Module: module, Digest: name, Grant: c.o.Grant, Once: once}
}

// onHost calls load with what runs policies. Those of the program need neither a disk
// that has room for machine code nor a child that makes it: they are interpreted then,
// until they are loaded again.
func (c *Catalog) onHost(ctx context.Context, digest string, load func(*wasm.Host) error) error {
	host, err := c.host.get(func() (*wasm.Host, error) { return c.o.Host(ctx) })
	if err == nil {
		err = load(host)
	}
	class := plugins.ClassOf(err)
	if err == nil || !strings.HasPrefix(digest, ours) || class != "" && class != plugins.Compile || ctx.Err() != nil {
		return err
	}
	c.o.Log.Warn("a policy of the program cannot be compiled: it is interpreted, which is slower", "policy", digest, "err", err)
	host, err = c.interpreter.get(func() (*wasm.Host, error) {
		return wasm.Open(ctx, wasm.Config{Interpret: true, Memory: 64 << 20, Running: 1, Log: c.o.Log})
	})
	if err != nil {
		return err
	}
	return load(host)
}
