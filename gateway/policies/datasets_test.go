package policies

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/internal/dataset"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote/memory"
	"github.com/strandline-io/strandline/wasm"
)

// levelMark rejects a raise while it is held back.
type levelMark struct{ held bool }

func (*levelMark) FormatLevel(context.Context) (format.Level, error) { return format.Base, nil }

func (m *levelMark) RaiseFormatLevel(context.Context, format.Level) error {
	if m.held {
		return format.ErrHeldBack
	}
	return nil
}

func (r *rig) useGate(mark *levelMark) {
	gate := format.NewGate(mark)
	r.o.Format = func() *format.Gate { return gate }
}

func (r *rig) pushKeys(t *testing.T, name string) string {
	t.Helper()
	d, err := r.PushDataSet(t.Context(), name, strings.NewReader("a\nb\n"), "")
	if err != nil || d.Keys != 2 {
		t.Errorf("pushed %+v, %v", d, err)
	}
	return d.String()
}

func TestDataSetVersionsAreNeverReused(t *testing.T) {
	r, ctx := newRig(t), t.Context()
	r.useGate(&levelMark{})
	r.pushKeys(t, "ids-2")
	for range 10 {
		r.pushKeys(t, "ids")
	}
	if newest, err := r.ResolveDataSet(ctx, "ids"); newest != "ids@10" {
		t.Fatalf("the newest version is %q, %v", newest, err)
	}
	if err := r.DeleteDataSet(ctx, "ids@10"); err != nil {
		t.Fatal(err)
	}
	if newest, err := r.ResolveDataSet(ctx, "ids"); newest != "ids@9" {
		t.Errorf("after a deletion, the newest version is %q, %v", newest, err)
	}
	if err := r.Admit(ctx, partition.Policy{Module: "builtin:keep-latest", DataSet: "ids@10"}); !errors.Is(err, dataset.ErrNotFound) {
		t.Errorf("attaching a deleted version: %v", err)
	}

	// Both pushes choose the same version before either stores it.
	hold, reached, pushed := make(chan struct{}), make(chan memory.Call), make(chan string)
	r.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "named/ids/", Times: 2, Hold: hold, Reached: reached})
	for range 2 {
		go func() { pushed <- r.pushKeys(t, "ids") }()
		<-reached
	}
	close(hold)
	if a, b := <-pushed, <-pushed; min(a, b) != "ids@11" || max(a, b) != "ids@12" {
		t.Errorf("concurrent pushes got %s and %s", a, b)
	}
	if all, err := r.DataSets(ctx); len(all) != 12 {
		t.Errorf("listed %v, %v", all, err)
	}
}

func TestRecordPoliciesNeedTheFormatLevel(t *testing.T) {
	r, ctx, mark := newRig(t), t.Context(), &levelMark{held: true}
	r.useGate(mark)
	module, err := wasm.SetManifest(moody(t, "new", "1"),
		plugins.Manifest{Name: "new", Version: "1", Kinds: []plugins.Kind{plugins.Retention}, ABIMinor: 2})
	if err != nil {
		t.Fatal(err)
	}
	_, moduleErr := r.Push(ctx, module, "", false)
	_, keysErr := r.PushDataSet(ctx, "ids", strings.NewReader("a"), "")
	if keys := r.bucket.Keys(""); !errors.Is(moduleErr, format.ErrHeldBack) || !errors.Is(keysErr, format.ErrHeldBack) || len(keys) > 0 {
		t.Fatalf("%v, %v; the bucket has %v", moduleErr, keysErr, keys)
	}
	if err := r.Admit(ctx, partition.Policy{Module: r.push(t, "old", "1").Digest}); err != nil {
		t.Errorf("a module of ABI 1.0: %v", err)
	}
	mark.held = false
	m, err := r.Push(ctx, module, "", false)
	if err != nil {
		t.Fatal(err)
	}
	r.useGate(&levelMark{held: true})
	if err := r.Admit(ctx, partition.Policy{Module: m.Digest}); !errors.Is(err, format.ErrHeldBack) {
		t.Errorf("attaching a module of ABI 1.2: %v", err)
	}
}

// Release 0.3.0 supports level 2, and cannot load a module of ABI 1.3.
func TestModulesRaiseOnlyTheLevelOfTheirABI(t *testing.T) {
	for minor, want := range []format.Level{1, 1, 2, 3} {
		r := newRig(t)
		r.useGate(&levelMark{})
		module, err := wasm.SetManifest(moody(t, "new", "1"),
			plugins.Manifest{Name: "new", Version: "1", Kinds: []plugins.Kind{plugins.Retention}, ABIMinor: minor})
		if err != nil {
			t.Fatal(err)
		}
		m, err := r.Push(t.Context(), module, "", false)
		if got := r.o.Format().Level(); err != nil || got != want {
			t.Errorf("pushing ABI 1.%d: level %d, %v", minor, got, err)
		}
		r.useGate(&levelMark{})
		err = r.Admit(t.Context(), partition.Policy{Module: m.Digest})
		if got := r.o.Format().Level(); err != nil || got != want {
			t.Errorf("attaching ABI 1.%d: level %d, %v", minor, got, err)
		}
	}
}

// Release 0.2.0 accepted a module that traps on empty settings.
func TestSelfTestWithoutSettingsIgnoresConfigure(t *testing.T) {
	raw, err := os.ReadFile(filepath.Join("..", "..", "wasm", "testdata", "hostile", "badconfig.wasm"))
	returnsMinus2, traps := []byte{0x41, 0x7e, 0x0b}, []byte{0x00, 0x00, 0x0b}
	if err != nil || bytes.Count(raw, returnsMinus2) != 1 {
		t.Fatal("badconfig.wasm has changed: ", err)
	}
	module, err := wasm.Attach(bytes.Replace(raw, returnsMinus2, traps, 1),
		plugins.Manifest{Name: "picky", Version: "1", Kinds: []plugins.Kind{plugins.Retention}})
	if err != nil {
		t.Fatal(err)
	}
	r := newRig(t)
	if err := r.SelfTest(t.Context(), module, "", ""); err != nil {
		t.Errorf("without settings: %v", err)
	}
	if err := r.SelfTest(t.Context(), module, "", "{}"); !strings.Contains(fmt.Sprint(err), "E_TRAP") {
		t.Errorf("with settings: %v", err)
	}
}

func TestOnlyValuesNeedLevel3(t *testing.T) {
	r := newRig(t)
	r.useGate(&levelMark{})
	r.pushKeys(t, "ids")
	if level := r.o.Format().Level(); level != format.RecordPolicies {
		t.Errorf("keys raised the level to %d", level)
	}
	d, err := r.PushDataSetValues(t.Context(), "ids", strings.NewReader("a\t"+strings.Repeat("1", 40)), "")
	if level := r.o.Format().Level(); err != nil || d.Keys != 1 || !d.Values || level != 3 {
		t.Errorf("pushed %+v at level %d: %v", d, level, err)
	}
}
