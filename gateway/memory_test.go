package gateway_test

import (
	"errors"
	"testing"

	"github.com/strandline-io/strandline/gateway"
)

func TestFitMemory(t *testing.T) {
	for _, c := range []struct {
		available int64
		flags     map[string]string
		cache     int64
	}{
		{0, nil, 192 << 20},
		{8 << 30, nil, 192 << 20},
		{512 << 20, nil, 48 << 20},
		{1 << 20, nil, 12 << 20},
		{8 << 30, map[string]string{"memory-bytes": "1GiB"}, 96 << 20},
		{512 << 20, map[string]string{"memory-bytes": "1GiB"}, 48 << 20},
		{512 << 20, map[string]string{"cache-bytes": "192MiB"}, 192 << 20},
	} {
		l, err := gateway.Load(gateway.Sources{Flags: c.flags, Environ: []string{"STRANDLINE_DATA_DIR=" + t.TempDir()}})
		l.FitMemory(c.available)
		if err = errors.Join(err, l.Validate()); err != nil || l.CacheBytes != c.cache {
			t.Errorf("%+v: cache.bytes is %d: %v", c, l.CacheBytes, err)
		}
	}
}

func TestFitMemoryScalesPolicies(t *testing.T) {
	for available, want := range map[int64]int64{8 << 30: 64 << 20, 1 << 30: 32 << 20, 128 << 20: 16 << 20} {
		l, err := gateway.Load(gateway.Sources{Environ: []string{"STRANDLINE_DATA_DIR=" + t.TempDir()}})
		l.FitMemory(available)
		if err = errors.Join(err, l.Validate()); err != nil || l.Policies.MemoryBytes != want {
			t.Errorf("with %d bytes, policies.memory_bytes is %d: %v", available, l.Policies.MemoryBytes, err)
		}
	}
}
