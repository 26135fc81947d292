package wasm

import (
	"bytes"
	"errors"
	"testing"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/abi"
)

// TestPut checks that Put returns a module's raw output or its error status.
func TestPut(t *testing.T) {
	h, _ := openHost(t, nil)
	r := begin(t, load(t, h, Source{Module: module(t, "guest.wasm", manifest()), Grant: grant()}))
	pass := samplePass()
	facts, err := abi.AppendPass(nil, pass)
	if err != nil {
		t.Fatal(err)
	}
	capacity := abi.DecisionsSize(len(pass.Segments))
	out, err := r.Put(plugins.Retention, facts, capacity)
	if err != nil || !bytes.HasPrefix(out, []byte("TLD1")) || len(out) != capacity {
		t.Errorf("% x, %v", out, err)
	}
	for want, err := range map[abi.Status]error{
		abi.TooSmall: second(r.Put(plugins.Retention, facts, capacity-1)),
		abi.BadInput: second(r.Put(plugins.Retention, []byte("facts of another kind"), capacity)),
	} {
		if !errors.Is(err, want) || plugins.ClassOf(err) != plugins.Status {
			t.Errorf("%v, want %v", err, want)
		}
	}
	if used := r.Close(); used.Pages == 0 || used.Pages > 256 {
		t.Errorf("%d pages", used.Pages)
	}
}

func second[T any](_ T, err error) error { return err }
