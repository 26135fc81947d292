package author

import (
	"bytes"
	"errors"
	"flag"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/builtin"
	"github.com/strandline-io/strandline/wasm"
	"github.com/strandline-io/strandline/wasm/meter"
)

var update = flag.Bool("update", false, "rebuild the built-in policies")

// TestBuiltInModules checks that the committed modules match their sources, built like any policy.
// Another compiler version produces other bytes, which must make the same decisions.
func TestBuiltInModules(t *testing.T) {
	h := openHost(t)
	sources := filepath.Join("..", "..", "..", "..", "plugins", "builtin", "c")
	for _, name := range append(builtin.Names(), builtin.CompactionNames()...) {
		manifest, check, err := nativePolicy(t, name)
		if err != nil {
			t.Fatal(err)
		}
		p := create(t, "c", name, "")
		p.Manifest = manifest
		for from, to := range map[string]string{name + ".c": p.Language.Source, "rules.h": "rules.h"} {
			text, err := os.ReadFile(filepath.Join(sources, from))
			if err = errors.Join(err, os.WriteFile(filepath.Join(p.Dir, to), text, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		built := build(t, p)
		if *update {
			if err := os.WriteFile(filepath.Join(sources, name+".wasm"), built, 0o600); err != nil {
				t.Fatal(err)
			}
			continue
		}
		committed, err := builtin.Module(name)
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Equal(compiler(t, built), compiler(t, committed)) {
			if !bytes.Equal(built, committed) {
				t.Errorf("%s.wasm does not match its source: go test ./cmd/strandline/internal/author -run %s -update", name, t.Name())
			}
			continue
		}
		run(t, h, built, "", check)
	}
}

// nativePolicy returns the manifest of a built-in policy, and a function that compares a module
// with the policy's Go implementation.
func nativePolicy(t *testing.T, name string) (plugins.Manifest, func(*wasm.Run), error) {
	t.Helper()
	if slices.Contains(builtin.CompactionNames(), name) {
		native, err := builtin.NewCompaction(name, nil)
		return native.Manifest, func(r *wasm.Run) {
			b := &plugins.Batch{Now: now, Flags: plugins.BatchExplain, CleanBefore: 3, Records: []plugins.Record{
				{Key: []byte("a"), Superseded: true}, {Offset: 1, Key: []byte("a")}, {Offset: 2, Key: []byte("b"), Timestamp: now},
			}}
			got, err := r.Compact(b)
			if want, _ := native.Compact(b); err != nil || !slices.Equal(got, want) {
				t.Fatalf("%s: %+v, %v, want %+v", name, got, err, want)
			}
		}, err
	}
	native, err := builtin.New(name, nil)
	return native.Manifest, func(r *wasm.Run) {
		random := rand.New(rand.NewPCG(1, 2))
		for i := range 200 {
			pass := randomPass(random, i%20)
			got, err := r.Retain(pass)
			if want, _ := native.Retain(pass); err != nil || !slices.Equal(got, want) {
				t.Fatalf("%s about %+v: %+v, %v, want %+v", name, pass, got, err, want)
			}
		}
	}, err
}

// compiler returns the toolchain that a module names as its producer.
func compiler(t *testing.T, module []byte) []byte {
	t.Helper()
	m, err := meter.Build(module, meter.DefaultLimits(), 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range m.Custom {
		if c.Name == "producers" {
			return c.Data
		}
	}
	return nil
}
