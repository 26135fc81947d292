//go:build unix

package gateway_test

import (
	"bytes"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
)

// BenchmarkFieldErase measures the CPU time of a whole erase request by a field, as a multiple of plain
// compaction of the same records, which are those of BenchmarkRules. A tenth of them matches, each the
// survivor of its key. "counted" includes the read that finds the unmatched keys, and "searched"
// also the search of the records that stay. Run it with -benchtime 3x.
//
// Measured on two idle cores with -benchtime 2x: 2.3, 2.4 and 2.9 times the CPU time of plain
// compaction for JSON, Avro and Protobuf with --skip-count, and 3.6, 3.8 and 4.5 times with --literal.
// Runs vary by a quarter.
func BenchmarkFieldErase(b *testing.B) {
	node := startWithSchemas(b)
	for _, format := range []string{"json", "avro", "protobuf"} {
		b.Run(format, func(b *testing.B) {
			var plain, erase, counted, searched float64
			for range b.N {
				plain += passSeconds(b, node, format, benchPolicy{})
				erase += eraseSeconds(b, node, format, client.EraseOptions{Literal: true})
				counted += eraseSeconds(b, node, format, client.EraseOptions{Literal: true, Matches: true})
				searched += eraseSeconds(b, node, format, client.EraseOptions{Matches: true})
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(plain/float64(b.N), "plain-cpu-s")
			b.ReportMetric(erase/plain, "erase/plain")
			b.ReportMetric(counted/plain, "counted/plain")
			b.ReportMetric(searched/counted, "searched/counted")
			b.ReportMetric(searched/erase, "searched/erase")
		})
	}
}

func eraseSeconds(b *testing.B, node *gateway.Node, format string, o client.EraseOptions) float64 {
	b.Helper()
	fillValueTable(b, node, format, benchPolicy{})
	api := client.New(node.AdminAddr(), nil)
	var list bytes.Buffer
	for id := 5; id < benchRecords; id += 10 {
		fmt.Fprintln(&list, id)
	}
	runtime.GC()
	before := processTime(b)
	r, err := api.EraseTopics(b.Context(), &list, client.EraseTopicsOptions{
		EraseOptions: o, Targets: []client.EraseTarget{{Topic: "table", Field: "id"}},
	})
	for ; err == nil && !r.Ended(); time.Sleep(100 * time.Millisecond) {
		r, err = api.EraseReceipt(b.Context(), r.ID)
	}
	took := processTime(b) - before
	if err != nil || r.State != client.EraseComplete || r.Records != benchRecords/10 {
		b.Fatalf("%+v: %v", r, err)
	}
	return took.Seconds()
}
