package gateway

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/policies"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/dir"
	"github.com/strandline-io/strandline/wasm"
)

// PoliciesConfig says whose retention policies a node loads, and what it grants them.
type PoliciesConfig struct {
	Keys             string // as policies.ParseKeys reads them
	RequireSignature bool
	Capabilities     string // as plugins.ParseCapabilities reads them
	MemoryBytes      int64  // of one that runs
	Fuel             int64  // for a question
	FuelPerSegment   int64
	Timeout          time.Duration
	LoadedBytes      int64 // of all that nobody runs
}

func defaultPolicies() PoliciesConfig {
	l := plugins.DefaultLimits()
	return PoliciesConfig{
		Capabilities: plugins.AllCapabilities(), MemoryBytes: int64(l.MemoryPages) * plugins.PageSize, Fuel: l.Fuel, FuelPerSegment: l.FuelPerItem,
		Timeout: l.RetentionTime, LoadedBytes: policies.DefaultLoaded,
	}
}

// grant is what policies get.
func (p *PoliciesConfig) grant() (g plugins.Granted, err error) {
	if p.MemoryBytes%plugins.PageSize != 0 || p.MemoryBytes > plugins.MaxMemoryPages*plugins.PageSize {
		return g, fmt.Errorf("policies.memory_bytes: %s is not a multiple of 64KiB up to %s", FormatBytes(p.MemoryBytes), FormatBytes(plugins.MaxMemoryPages*plugins.PageSize))
	}
	g.Limits = plugins.DefaultLimits()
	g.Limits.MemoryPages = uint32(p.MemoryBytes / plugins.PageSize)
	g.Limits.Fuel, g.Limits.FuelPerItem, g.Limits.RetentionTime = p.Fuel, p.FuelPerSegment, p.Timeout
	if g.Capabilities, err = plugins.ParseCapabilities(p.Capabilities); err != nil {
		return g, fmt.Errorf("policies.capabilities: %w", err)
	}
	return g, nil
}

func (c *Config) policySettings() []setting {
	p := &c.Policies
	return []setting{
		text("policies.keys", &p.Keys, "Ed25519 public keys of those who may sign retention policies, with commas between them: the lines that `strandline policy sign` prints."),
		boolean("policies.require_signature", &p.RequireSignature, "Load no retention policy that is not signed by one of policies.keys. Those that are part of the program need no signature."),
		text("policies.capabilities", &p.Capabilities, "What policies may ask for in their manifests, with commas between: expire, drop_latest, read_values, read_headers. A module that asks for more is refused. Those that are part of the program need no grant."),
		size("policies.memory_bytes", &p.MemoryBytes, plugins.PageSize, "Memory that one running policy can have, at most 64MiB."),
		number("policies.fuel", &p.Fuel, 1, 1<<50, "Work that a policy may do for an answer, about one unit for each instruction; policies.fuel_per_segment comes on top."),
		number("policies.fuel_per_segment", &p.FuelPerSegment, 0, 1<<30, "Work that a policy may do for each segment."),
		duration("policies.timeout", &p.Timeout, 10*time.Millisecond, 20*time.Second, "Time that an answer may take."),
		size("policies.loaded_bytes", &p.LoadedBytes, 1<<20, "Memory for compiled policies that nobody runs just now. What was not used for the longest time goes first, and is loaded again when it is wanted."),
	}
}

func (c *Config) checkPolicies() error {
	keys, err := policies.ParseKeys(c.Policies.Keys)
	_, notGranted := c.Policies.grant()
	switch {
	case err != nil:
		return fmt.Errorf("policies.keys: %w", err)
	case c.Policies.RequireSignature && len(keys) == 0:
		return errors.New("policies.require_signature without policies.keys: no policy could be loaded; give the keys of those who sign them")
	}
	return notGranted
}

// openPolicies has policies ready to be looked for. A node that has none opens nothing.
func (n *Node) openPolicies(context.Context) error {
	keys, err := policies.ParseKeys(n.c.Policies.Keys)
	if err != nil {
		return tiers.E(tiers.InvalidConfig, "start", "policies.keys", "%w", err)
	}
	grant, err := n.c.Policies.grant()
	if err != nil {
		return tiers.E(tiers.InvalidConfig, "start", "policies", "%w", err)
	}
	folder := n.c.DataDir + "/" + policiesFolder
	n.policies = policies.New(policies.Options{
		Modules: func() (remote.Bucket, error) {
			if n.bucket != nil {
				return n.bucket, nil
			}
			return dir.Open(n.d.FS, folder+"/modules", dir.Options{Now: n.d.Now})
		},
		Host: func(ctx context.Context) (*wasm.Host, error) {
			return wasm.Open(ctx, wasm.Config{
				Dir: folder + "/code", Compiler: n.d.Compiler, Interpret: n.d.Compiler == nil, Log: n.d.Log.Named("policies"),
			})
		},
		Grant: grant, Loaded: n.c.Policies.LoadedBytes,
		Keys: keys, RequireSignature: n.c.Policies.RequireSignature, Cluster: n.policyCluster(),
		FS: n.d.FS, Journal: folder + "/journal", Now: n.d.Now, Log: n.d.Log.Named("policies"), Registerer: n.d.Registry,
	})
	n.onStop("close the policies", n.policies.Close)
	return nil
}

// policyCluster returns what the policy catalog shares with other nodes, or nil on a single node.
func (n *Node) policyCluster() *policies.Cluster {
	store, ok := n.store.(control.DocumentStore)
	if !ok || n.member == nil {
		return nil
	}
	return &policies.Cluster{
		Node: tiers.NodeID(n.c.NodeID), Documents: control.DocumentWriter{Store: store, Session: n.session},
		TopicExists: func(name string) bool {
			if n.broker == nil { // the node is still starting
				return true
			}
			_, exists := n.broker.Catalog().Topic(name)
			return exists
		},
	}
}
