package author

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
)

// jsonRecords returns n records with values of about size bytes. Every second one is deleted.
func jsonRecords(n, size int) (out []plugins.Record) {
	const item = `{"id":271828,"name":"Ada Lovelace","tags":["a","b"]},`
	for i := range n {
		value := `{"a":1234}`
		if size > len(value) {
			value = `{"items":[` + strings.Repeat(item, size/len(item)-1) + `0]}`
		}
		if i%2 == 0 {
			value = value[:len(value)-1] + `,"deleted":true}`
		}
		out = append(out, plugins.Record{Key: fmt.Append(nil, i), Value: []byte(value)})
	}
	return out
}

// TestBudgets uses a policy in Go, the language that needs the most fuel, time and memory.
func TestBudgets(t *testing.T) {
	p := create(t, "go", "libraries", filepath.Join("testdata", "libraries"))
	p.Manifest.Kinds, p.Manifest.Needs.ValuePrefix = []plugins.Kind{plugins.Compaction}, 1<<20
	p.Manifest.Capabilities = []plugins.Capability{plugins.MayDropLatest, plugins.MayReadValues}
	host, module := openHost(t), build(t, p)
	smallMemory := func(l *plugins.Limits) { l.MemoryPages = 256 }
	for _, c := range []struct {
		do            string
		records, size int
		limits        func(*plugins.Limits)
		wantErr       string
	}{
		{do: "json", records: 5000, size: 10},
		{do: "json", records: 300, size: 1 << 10},
		{do: "json", records: 1, size: 1 << 20},
		{do: "regexp", records: 5000, size: 10},
		{do: "regexp", records: 1, size: 1 << 20},
		{do: "memory", records: 40, size: 1 << 10, limits: smallMemory},
		{do: "leak", records: 20, size: 200 << 10, limits: smallMemory},
		{do: "time", records: 400, size: 1 << 10, limits: func(l *plugins.Limits) { l.CompactionTime = 40 * time.Millisecond }},
		{do: "bomb", records: 4, size: 1 << 10, limits: smallMemory, wantErr: "ran out of memory: it is limited to 16384 KiB"},
		{do: "loop", records: 4, size: 1 << 10, wantErr: "E_FUEL"},
	} {
		h := host
		if c.limits != nil {
			c.limits(&h.Grant.Limits)
		}
		sample := Sample{Settings: fmt.Appendf(nil, `{"do":%q}`, c.do), Records: jsonRecords(c.records, c.size), Now: now}
		out, err := Evaluate(t.Context(), h, module, sample)
		name := fmt.Sprintf("%s on %d bytes", c.do, c.size)
		switch {
		case (err != nil) != (c.wantErr != "") || err != nil && !strings.Contains(err.Error(), c.wantErr):
			t.Errorf("%s: %v, want %q", name, err, c.wantErr)
		case err == nil && (out.Tallies[0].Decision != "drop" || out.Tallies[0].Records != (c.records+1)/2 || out.Keyless != 0):
			t.Errorf("%s: %+v", name, out)
		}
	}
}
