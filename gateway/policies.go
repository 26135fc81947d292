package gateway

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/dataset"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/schemaregistry"
	"github.com/strandline-io/strandline/gateway/policies"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/dir"
	"github.com/strandline-io/strandline/wasm"
)

// PoliciesConfig configures the trusted signers, capabilities and resource limits of policies.
type PoliciesConfig struct {
	Keys             string // as policies.ParseKeys reads them
	RequireSignature bool
	Capabilities     string // as plugins.ParseCapabilities reads them
	MemoryBytes      int64  // per running instance
	Fuel             int64  // per invocation
	FuelPerSegment   int64
	Timeout          time.Duration
	LoadedBytes      int64 // total for idle compiled modules
	FuelPerByte      int64

	AllowUnsignedRules bool
}

func defaultPolicies() PoliciesConfig {
	l := plugins.DefaultLimits()
	return PoliciesConfig{
		Capabilities: plugins.AllCapabilities(), Fuel: l.Fuel, FuelPerSegment: l.FuelPerItem, FuelPerByte: l.FuelPerByte,
		Timeout: l.RetentionTime, LoadedBytes: policies.DefaultLoaded,
		// A megabyte of JSON can take tens of megabytes as a tree. Unused pages cost only address space.
		MemoryBytes: plugins.MaxMemoryPages * plugins.PageSize,
	}
}

// minCompactionTime keeps a policies.timeout that was chosen for retention from failing compaction.
const minCompactionTime = 250 * time.Millisecond

// Grant returns the configured capabilities and limits.
func (p *PoliciesConfig) Grant() (g plugins.Granted, err error) {
	if p.MemoryBytes%plugins.PageSize != 0 || p.MemoryBytes > plugins.MaxMemoryPages*plugins.PageSize {
		return g, fmt.Errorf("policies.memory_bytes: %s is not a multiple of 64KiB up to %s", FormatBytes(p.MemoryBytes), FormatBytes(plugins.MaxMemoryPages*plugins.PageSize))
	}
	g.Limits = plugins.DefaultLimits()
	g.Limits.MemoryPages = uint32(p.MemoryBytes / plugins.PageSize)
	g.Limits.Fuel, g.Limits.FuelPerItem, g.Limits.RetentionTime = p.Fuel, p.FuelPerSegment, p.Timeout
	g.Limits.FuelPerByte, g.Limits.CompactionTime = p.FuelPerByte, max(p.Timeout, minCompactionTime)
	if g.Capabilities, err = plugins.ParseCapabilities(p.Capabilities); err != nil {
		return g, fmt.Errorf("policies.capabilities: %w", err)
	}
	return g, nil
}

func (c *Config) policySettings() []setting {
	p := &c.Policies
	return []setting{
		text("policies.keys", &p.Keys, "Comma-separated Ed25519 public keys of trusted policy signers, as printed by `strandline policy sign`."),
		boolean("policies.require_signature", &p.RequireSignature, "Load only policies signed with one of policies.keys. Built-in policies are exempt."),
		boolean("policies.allow_unsigned_rules", &p.AllowUnsignedRules,
			"Accept rules, which cannot be signed, although policies.require_signature is set."),
		text("policies.capabilities", &p.Capabilities, "Comma-separated capabilities that a policy's manifest may request: expire, drop_latest, read_values, "+
			"read_headers, replace. A module that requests others is rejected. Built-in policies are exempt."),
		size("policies.memory_bytes", &p.MemoryBytes, plugins.PageSize, "Memory limit of a running policy, at most 64MiB."),
		number("policies.fuel", &p.Fuel, 1, 1<<50, "Base execution budget (fuel) for one policy invocation. A WebAssembly instruction uses about one unit."),
		number("policies.fuel_per_segment", &p.FuelPerSegment, 0, 1<<30, "Execution budget (fuel) added to policies.fuel for each segment or record that a policy invocation evaluates."),
		number("policies.fuel_per_byte", &p.FuelPerByte, 0, 1<<30,
			"Execution budget (fuel) added to policies.fuel for each byte of keys, values, fields and headers "+
				"that a compaction policy sees."),
		duration("policies.timeout", &p.Timeout, 10*time.Millisecond, 20*time.Second, "CPU time limit for one policy invocation. "+
			"A compaction policy gets at least 250ms, and gets the limit once for every 256 KiB of a larger record."),
		size("policies.loaded_bytes", &p.LoadedBytes, 1<<20, "Memory for idle compiled policies. The least recently used are evicted and reloaded on demand."),
	}
}

func (c *Config) checkPolicies() error {
	keys, err := policies.ParseKeys(c.Policies.Keys)
	_, notGranted := c.Policies.Grant()
	switch {
	case err != nil:
		return fmt.Errorf("policies.keys: %w", err)
	case c.Policies.RequireSignature && len(keys) == 0:
		return errors.New("policies.require_signature without policies.keys would reject every policy: set policies.keys to the signers' public keys")
	}
	return notGranted
}

// openPolicies creates the policy catalog, which opens its resources on first use.
func (n *Node) openPolicies(context.Context) error {
	keys, err := policies.ParseKeys(n.c.Policies.Keys)
	if err != nil {
		return tiers.E(tiers.InvalidConfig, "start", "policies.keys", "%w", err)
	}
	grant, err := n.c.Policies.Grant()
	if err != nil {
		return tiers.E(tiers.InvalidConfig, "start", "policies", "%w", err)
	}
	schemas, err := schemaregistry.New(n.c.SchemaRegistry.client())
	if err != nil {
		return tiers.E(tiers.InvalidConfig, "start", "schema_registry", "%w", err)
	}
	directory := n.c.DataDir + "/" + policiesSubdir
	modules := n.moduleStore(directory + "/modules")
	n.dataSets, n.schemas = dataset.NewStore(modules), schemas
	n.policies = policies.New(policies.Options{
		Modules: modules, DataSets: n.dataSets, Format: func() *format.Gate { return n.format },
		Host: func(ctx context.Context) (*wasm.Host, error) {
			return wasm.Open(ctx, wasm.Config{
				Dir: directory + "/code", Compiler: n.d.Compiler, Interpret: n.d.Compiler == nil, Log: n.d.Log.Named("policies"),
			})
		},
		Grant: grant, Loaded: n.c.Policies.LoadedBytes,
		Registry: schemas, AllowUnsignedRules: n.c.Policies.AllowUnsignedRules,
		Keys: keys, RequireSignature: n.c.Policies.RequireSignature, Cluster: n.policyCluster(),
		FS: n.d.FS, Journal: directory + "/journal", Now: n.d.Now, Log: n.d.Log.Named("policies"), Registerer: n.d.Registry,
	})
	n.onStop("close the policies", n.policies.Close)
	return nil
}

// moduleStore returns a function that opens the store of modules and data sets: the bucket, or a
// directory on a node without one. It opens the directory once, and retries after a failure.
func (n *Node) moduleStore(directory string) func() (remote.Bucket, error) {
	var mu sync.Mutex
	var local remote.Bucket
	return func() (remote.Bucket, error) {
		if n.bucket != nil {
			return n.bucket, nil
		}
		mu.Lock()
		defer mu.Unlock()
		if local == nil {
			opened, err := dir.Open(n.d.FS, directory, dir.Options{Now: n.d.Now})
			if err != nil {
				return nil, err
			}
			local = opened
		}
		return local, nil
	}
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
