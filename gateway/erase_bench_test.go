//go:build unix

package gateway_test

import (
	"bytes"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// BenchmarkFieldErase measures the CPU time of a whole erase request by a field, as a multiple of plain
// compaction of the same records, which are those of BenchmarkRules. A tenth of them matches, each the
// survivor of its key. "counted" includes the read that finds the unmatched keys, and "searched"
// also the search of the records that stay. Run it with -benchtime 3x.
//
// Measured on two idle cores with -benchtime 2x: 2.3, 2.4 and 2.9 times the CPU time of plain
// compaction for JSON, Avro and Protobuf with --skip-count, and 3.6, 3.8 and 4.5 times with --literal.
// Runs vary by a quarter.
//
// The search may at most double a request's CPU time. On two busy cores with -benchtime 1x, a request
// with it took 1.4, 1.5 and 1.4 times the CPU time of one with --skip-count.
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

// BenchmarkEraseDownloads measures how often a request with a search downloads a segment without a match, on
// an uncompacted topic that is only in the bucket and exceeds the cache. The target is at most twice.
//
// Measured: twice, in 13 requests for 8 MiB, with and without the count of unmatched keys.
func BenchmarkEraseDownloads(b *testing.B) {
	for name, o := range map[string]client.EraseOptions{"counted": {Matches: true}, "uncounted": {}} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				reportDownloads(b, o)
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}

func reportDownloads(b *testing.B, o client.EraseOptions) {
	b.Helper()
	ctx, bucket := b.Context(), memory.New()
	api := startWithEvictedEvents(b, bucket)
	before := len(bucket.Calls(memory.OpRead, ""))
	stored := bucket.Keys("")
	r, err := api.EraseTopics(ctx, strings.NewReader("customer-3"), client.EraseTopicsOptions{
		EraseOptions: o, Targets: []client.EraseTarget{{Topic: "events", Field: "id"}},
	})
	for ; err == nil && !r.Ended(); time.Sleep(100 * time.Millisecond) {
		r, err = api.EraseReceipt(ctx, r.ID)
	}
	if err != nil || r.State != client.EraseComplete || !r.Searched || r.Records == 0 {
		b.Fatalf("%+v: %v", r, err)
	}
	read, requests := map[string]float64{}, map[string]float64{}
	for _, c := range bucket.Calls(memory.OpRead, "")[before:] {
		read[c.Key] += float64(c.Len)
		requests[c.Key]++
	}
	var downloads, gets float64
	for _, key := range stored {
		if name, err := remote.ParseKey(key); err != nil || name.Meta {
			continue
		}
		if object, err := bucket.Stat(ctx, key); err == nil { // the segment with a match is gone
			downloads, gets = max(downloads, read[key]/float64(object.Size)), max(gets, requests[key])
		}
	}
	b.ReportMetric(downloads, "max-downloads/segment")
	b.ReportMetric(gets, "max-gets/segment")
}

// startWithEvictedEvents starts a node whose topic has a remote segment of 8 MiB for each of eight customers.
func startWithEvictedEvents(b *testing.B, bucket *memory.Bucket) *client.Client {
	b.Helper()
	const customers, perCustomer, recordBytes = 8, 32, 256 << 10
	c := testenv.Config()
	c.CacheBytes, c.CacheMetaBytes = 48<<20, 1<<20
	node, err := testenv.Open(b, c, mem.New(), bucket)
	mustBench(b, err)
	node.CreateTopic("events", 1, map[string]string{"local.retention.bytes": "0", "file.delete.delay.ms": "0"})
	ctx, api := b.Context(), node.Admin()
	for id := range customers {
		value := fmt.Appendf(nil, `{"id":"customer-%d","note":%q}`, id, strings.Repeat("x", recordBytes))
		for range perCustomer {
			_, err := api.ProduceTo(ctx, "events", 0, client.Record{Value: value})
			mustBench(b, err)
		}
		mustBench(b, api.Roll(ctx, "events", 0))
	}
	mustBench(b, api.Copy(ctx, "events", 0, true))
	owner, err := node.Broker().Owner("events", 0)
	mustBench(b, err)
	await.True(b, "the eviction", func() bool { return owner.View().LocalLogStart == customers*perCustomer })
	return api
}
