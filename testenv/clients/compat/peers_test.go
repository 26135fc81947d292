package compat

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// workload is a sequence of commands on one new topic. Each command is a row of the table.
type workload struct {
	partitions int32
	records    int
	steps      [][2]string // label and command
}

func workloads() []workload {
	return []workload{
		{4, 600_000, [][2]string{{"Produce 1 KiB, 4 partitions", "produce"}, {"Consume the same", "consume"}}},
		{200, 1_500_000, [][2]string{{"Produce 100 B, 200 partitions, 8 clients", "produce --record-size 100 --batch-bytes 16384 --concurrency 8"}}},
		{12, 40_000, [][2]string{{"Produce 200 B, 12 partitions, 64 synchronous clients", "produce --record-size 200 --sync --concurrency 64"}}},
		{4, 300_000, [][2]string{{"Produce 1 KiB of text with lz4, 4 partitions", "produce --fill text --compression lz4"}}},
		{4, 200_000, [][2]string{
			{"kafka-producer-perf-test, 1 KiB, 4 partitions", "ProducerPerformance --record-size 1024 --throughput -1"},
			{"kafka-consumer-perf-test of the same", "ConsumerPerformance"},
		}},
	}
}

// peerRow holds thousand records per second for Kafka, ack=os and ack=fsync.
type peerRow struct {
	label string
	rates [3]sample
}

func middle(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

func check(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// BenchmarkPeers runs each workload against the brokers in turns. If STRANDLINE_TEST_COMPAT names a
// Markdown page, it replaces the table there and writes the chart beside it.
func BenchmarkPeers(b *testing.B) {
	kafka, ours := startBoth(b, "dir:"+b.TempDir())
	all := []contender{kafka, ours, ours.with("strandline.ack=fsync")}
	var rows []peerRow
	for k, w := range workloads() {
		seen := inTurns(b, fmt.Sprint(k), all, rounds, func(c contender, topic string) []float64 {
			return c.run(b, w, topic)
		})
		for i, step := range w.steps {
			rows = append(rows, peerRow{step[0], [3]sample{seen[0][i], seen[1][i], seen[2][i]}})
		}
	}
	if ours.uploaded(b) == 0 && !testing.Short() {
		b.Error("the node uploaded nothing")
	}
	table := "| Thousand records/s | " + kafka.name + " | `ack=os` | `ack=fsync` (default) |\n|---|---|---|---|\n"
	for _, r := range rows {
		table += fmt.Sprintf("| %s | %v | %v | %v |\n", r.label, r.rates[0], r.rates[1], r.rates[2])
	}
	table += fmt.Sprintf("\nA loop that appends 1 MiB and calls `fdatasync` reaches %.0f thousand KiB/s on this disk.\n",
		middle([]float64{diskRate(b), diskRate(b), diskRate(b)})/1000)
	if dir := publish(b, "bench-peers", table); dir != "" {
		check(b, os.WriteFile(filepath.Join(dir, "peers.svg"), chart(rows, kafka.name), 0o600))
	}
}

// publish logs a table. If STRANDLINE_TEST_COMPAT names a Markdown page, it also replaces a marked
// section there, and returns the page's directory.
func publish(b *testing.B, section, table string) (dir string) {
	b.Helper()
	b.Log("\n" + table)
	page := filepath.Join("../../..", os.Getenv("STRANDLINE_TEST_COMPAT"))
	if !strings.HasSuffix(page, ".md") {
		return ""
	}
	text, err := os.ReadFile(page)
	check(b, err)
	marked := regexp.MustCompile(`(?s)(<!-- ` + section + ` -->\n).*(<!-- /` + section + ` -->)`)
	if !marked.Match(text) {
		b.Fatalf("%s has no section %s", page, section)
	}
	check(b, os.WriteFile(page, marked.ReplaceAll(text, []byte("${1}"+table+"${2}")), 0o600))
	return filepath.Dir(page)
}

// uploaded returns the MiB that a node has uploaded so far.
func (c contender) uploaded(b *testing.B) float64 {
	b.Helper()
	page, err := client.New(c.admin, nil).Metrics(b.Context())
	check(b, err)
	bytes, err := strconv.ParseFloat(regexp.MustCompile(`(?m)^strandline_copy_bytes_total (\S+)$`).FindStringSubmatch(page)[1], 64)
	check(b, err)
	return bytes / (1 << 20)
}

func (c contender) run(b *testing.B, w workload, topic string) (results []float64) {
	b.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.addr), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(50*time.Millisecond), kgo.UnknownTopicRetries(-1))
	check(b, err)
	defer cl.Close()
	configs := map[string]*string{}
	if name, value, ok := strings.Cut(c.setting, "="); ok {
		configs[name] = &value
	}
	if c.admin != "" && !c.untiered {
		configs["segment.bytes"] = new(fmt.Sprint(scaled(32 << 20)))
		configs["strandline.undo.ms"] = new("0")
	}
	_, err = kadm.NewClient(cl).CreateTopic(b.Context(), w.partitions, 1, configs, topic)
	check(b, err)
	for p := range w.partitions { // waits until the partitions are open
		check(b, cl.ProduceSync(b.Context(), &kgo.Record{Topic: topic, Partition: p}).FirstErr())
	}
	syscall.Sync() // the previous broker's unwritten data must not slow this one
	for _, step := range w.steps {
		if step[1] == finalSync {
			results = append(results, withFinalSync(results[0], w.records))
			continue
		}
		rate := c.rate(b, append(strings.Fields(step[1]), "--topic", topic), fmt.Sprint(scaled(w.records)))
		results = append(results, rate/1000)
	}
	_, err = kadm.NewClient(cl).DeleteTopic(b.Context(), topic)
	check(b, err)
	return results
}

// rate runs a command and returns its records per second.
func (c contender) rate(b *testing.B, args []string, records string) float64 {
	b.Helper()
	if strings.HasSuffix(args[0], "Performance") {
		return javaRate(b, append(args, "--bootstrap-server", c.addr, "--num-records", records))
	}
	args = slices.Concat([]string{"bench"}, args, []string{"-b", c.addr, "--json", "--records", records})
	out, errs, err := binary.Run(b.Context(), c.tool(b), nil, args...)
	var report struct {
		Rate float64 `json:"records_per_s"`
	}
	if err != nil || json.Unmarshal([]byte(out), &report) != nil {
		b.Fatalf("%s: %v: %v\n%s%s", c.name, args, err, out, errs)
	}
	return report.Rate
}

// javaRate runs one of Kafka's performance tools. The consumer's rate excludes the rebalance.
func javaRate(b *testing.B, args []string) float64 {
	b.Helper()
	classpath, err := os.ReadFile("../java/classpath")
	check(b, err)
	out, err := exec.CommandContext(b.Context(), "java", append([]string{"-cp", strings.TrimSpace(string(classpath)), "org.apache.kafka.tools." + args[0]}, args[1:]...)...).CombinedOutput()
	found := regexp.MustCompile(`(?m)([\d.]+) records/sec.*99.9th|^20.*, ([\d.]+)$`).FindStringSubmatch(string(out))
	if err != nil || found == nil {
		b.Fatalf("%v: %v\n%s", args, err, out)
	}
	rate, err := strconv.ParseFloat(found[1]+found[2], 64)
	check(b, err)
	return rate
}

// diskRate returns the KiB per second of a plain write-and-fdatasync loop.
func diskRate(b *testing.B) float64 {
	b.Helper()
	f, err := fsys.OS{}.OpenFile(filepath.Join(b.TempDir(), "plain"), fsys.WriteOnly|fsys.Create, 0o600)
	check(b, err)
	defer f.Close()
	block, blocks := make([]byte, 1<<20), scaled(600)
	_, _ = rand.Read(block)
	syscall.Sync()
	began := time.Now()
	for range blocks {
		_, err := f.Write(block)
		check(b, err)
		check(b, f.SyncData())
	}
	return float64(blocks<<10) / time.Since(began).Seconds()
}

// chart draws Strandline's throughput relative to Kafka's as an SVG bar chart.
func chart(rows []peerRow, kafka string) []byte {
	const left, top, rowHeight = 350, 56, 42
	largest, bottom := 1.0, top+len(rows)*rowHeight
	for _, r := range rows {
		largest = max(largest, max(middle(r.rates[1]), middle(r.rates[2]))/middle(r.rates[0]))
	}
	unit, colors := 400/largest, [3]string{1: "#9ecae1", 2: "#08519c"}
	svg := fmt.Appendf(nil, `<svg xmlns="http://www.w3.org/2000/svg" width="800" height="%d" font-family="sans-serif" font-size="12">
<rect width="100%%" height="100%%" fill="white"/>
<rect x="20" y="14" width="12" height="12" fill="%s"/><text x="38" y="24">ack=os</text>
<rect x="110" y="14" width="12" height="12" fill="%s"/><text x="128" y="24">ack=fsync (default)</text>
<path d="M%.0f 44V%[1]d" stroke="#888" stroke-dasharray="4"/><text x="%.0[4]f" y="36" text-anchor="middle">%s without fsync = 1</text>
`, bottom, colors[1], colors[2], left+unit, kafka)
	for i, r := range rows {
		y := top + i*rowHeight
		svg = fmt.Appendf(svg, "<text x=\"%d\" y=\"%d\" text-anchor=\"end\">%s</text>\n", left-8, y+19, r.label)
		for k := 1; k <= 2; k, y = k+1, y+16 {
			ratio := middle(r.rates[k]) / middle(r.rates[0])
			svg = fmt.Appendf(svg, "<rect x=\"%d\" y=\"%d\" width=\"%.0f\" height=\"14\" fill=%q/><text x=\"%.0f\" y=\"%d\">%.2f</text>\n", left, y, ratio*unit, colors[k], left+ratio*unit+4, y+12, ratio)
		}
	}
	return append(svg, "</svg>\n"...)
}
