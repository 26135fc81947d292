package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/strandline-io/strandline/testenv/binary"
)

func TestMain(m *testing.M) { os.Exit(binary.Main(m.Run)) }

// TestValidationCost logs a table of the brokers' CPU time per GiB of produced records for
// each codec. Both brokers decompress and validate every batch, and neither syncs.
func TestValidationCost(t *testing.T) {
	if os.Getenv("STRANDLINE_TEST_COMPAT") == "" {
		t.Skip("needs Java and minutes; to run it: make compat")
	}
	path := binary.Build(t)
	node := binary.Serve(t, binary.Options{Path: path, Config: fmt.Sprintf("data_dir: %q\ntopics: {defaults: {ack: os}}\n", filepath.Join(t.TempDir(), "data"))})
	addr, pid, version := apache(t)
	table := fmt.Sprintf("| codec | Apache Kafka %s, CPU s/GiB | Strandline, CPU s/GiB |\n|---|---|---|", version)
	for _, codec := range []string{"none", "gzip", "snappy", "lz4", "zstd"} {
		table += "\n| " + codec + " |"
		for _, c := range []contender{{name: "Apache Kafka", addr: addr, pid: pid}, {name: "Strandline", addr: node.Kafka, pid: node.Pid()}} {
			seen := make([]rate, 1+rounds) // the first round warms up
			for i := range seen {
				_, seen[i].ProduceCPU, _, _ = c.bench(t, path, "produce", "--create", "--cleanup", "--topic", fmt.Sprint("strandline-bench-", codec, i),
					"--records", fmt.Sprint(bulk), "--fill", "text", "--compression", codec)
			}
			table += fmt.Sprintf(" %.2f |", median(seen[1:], func(r rate) float64 { return r.ProduceCPU }))
		}
	}
	t.Log("\n" + table)
}
