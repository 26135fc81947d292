package main

import (
	"math"
	"os"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
	"github.com/strandline-io/strandline/plugins/rules"
	"github.com/strandline-io/strandline/wasm"
)

// daysAsKeys is a data set in which each key is its own value.
type daysAsKeys struct{}

func (daysAsKeys) Contains([]byte) bool             { return true }
func (daysAsKeys) Lookup(key []byte) ([]byte, bool) { return key, true }

// checkDeclaredTimes checks until when passes may skip the records that the example tenant-retention keeps.
func checkDeclaredTimes(t *testing.T, file string) {
	t.Helper()
	const now, day = 1_800_000_000_000, 86_400_000
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	module, err := os.ReadFile(file)
	must(err)
	defaults := gateway.DefaultConfig()
	grant, err := defaults.Policies.Grant()
	must(err)
	host, err := wasm.Open(t.Context(), wasm.Config{Interpret: true, Log: hclog.NewNullLogger()})
	must(err)
	policy, err := host.Load(t.Context(), wasm.Source{Module: module, Grant: grant})
	must(err)
	defer policy.Close()
	run, err := policy.Begin(t.Context())
	must(err)
	defer run.Close()
	paths, err := rules.PathsOf(policy.Manifest)
	must(err)
	codec := paths.Codec(field.NewDecoder(field.JSON, nil))
	run.UseFields(codec)
	run.UseDataSet(daysAsKeys{})
	stage := rules.None().Begin(t.Context(), rules.Inputs{Module: run, Fields: codec})
	for value, want := range map[string]int64{`{"tenant":"3"}`: now + 3*day, `{}`: math.MaxInt64, `malformed`: 0} {
		records := []plugins.Record{{Timestamp: now, Value: []byte(value)}}
		_, err := stage.Compact(&plugins.Batch{Now: now, Flags: plugins.BatchUncompacted, Records: records})
		must(err)
		if got, _, _ := stage.Note(0); got != want {
			t.Errorf("%s can be skipped until %d, want %d", value, got, want)
		}
	}
}
