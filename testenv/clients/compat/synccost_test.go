package compat

// What it costs to sync before acknowledging. STRANDLINE_TEST_BUILDS=NAME=PATH,... compares several programs in
// turns, in place of this build.

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/binary"
)

// eachBuild returns what start makes of each program.
func eachBuild(b *testing.B, start func(program string) contender) (all []contender) {
	b.Helper()
	builds := os.Getenv("STRANDLINE_TEST_BUILDS")
	if builds == "" {
		builds = "Strandline=" + binary.Build(b)
	}
	for build := range strings.SplitSeq(builds, ",") {
		name, program, _ := strings.Cut(build, "=")
		c := start(program)
		c.name, c.program = name, program
		all = append(all, c)
	}
	return all
}

// inBothModes returns each contender with ack=os, followed by the same with ack=fsync.
func inBothModes(builds []contender) (all []contender) {
	for _, c := range builds {
		all = append(all, c.with("strandline.ack=os"), c.with("strandline.ack=fsync"))
	}
	return all
}

// finalSync is a step of a workload that reports withFinalSync of the first step.
const finalSync = "sync"

// withFinalSync syncs the disks, and adds that time to a rate in thousands of records per second.
func withFinalSync(rate float64, records int) float64 {
	thousands, began := float64(scaled(records))/1000, time.Now()
	syscall.Sync()
	return thousands / (thousands/rate + time.Since(began).Seconds())
}

// The default is about what a cloud volume takes. A longer delay makes the noise of a busy machine matter less.
var slowDiskDelay = flag.Duration("sync-delay", 5*time.Millisecond, "what BenchmarkSlowDisk adds to each fdatasync")

// withSlowSyncs returns a script that runs the program under strace, which delays each fdatasync.
func withSlowSyncs(b *testing.B, program string) string {
	b.Helper()
	if _, err := exec.LookPath("strace"); err != nil {
		b.Skip("needs strace")
	}
	script := filepath.Join(b.TempDir(), "slow")
	check(b, os.WriteFile(script, fmt.Appendf(nil, "#!/bin/sh\nexec strace -D -f --seccomp-bpf -o /dev/null "+
		"-e trace=fdatasync -e inject=fdatasync:delay_exit=%d %q \"$@\"\n", slowDiskDelay.Microseconds(), program), 0o700))
	return script
}

// BenchmarkSlowDisk measures what ack=fsync adds to the mean latency of three replicas, in units of slowDiskDelay.
func BenchmarkSlowDisk(b *testing.B) {
	builds := eachBuild(b, func(program string) contender {
		c, _ := startNodes(b, withSlowSyncs(b, program))
		return c
	})
	all := inBothModes(builds)
	topicOf := func(c contender, partitions int) string {
		return fmt.Sprint("strandline-bench-", strings.TrimPrefix(c.setting, "strandline.ack="), "-", partitions)
	}
	for _, c := range all {
		c.createWithReplicas(b, topicOf(c, 100), 100)
		c.createWithReplicas(b, topicOf(c, 1), 1)
	}
	table := "| Build | Clients | Partitions | `ack=os`, ms | `ack=fsync`, ms | Added syncs |\n|---|---|---|---|---|---|\n"
	for _, l := range []struct{ clients, partitions int }{{1, 100}, {8, 100}, {8, 1}} {
		seen := alternate(b, "slow", all, rounds, func(c contender, _ string) []float64 {
			return []float64{c.meanLatency(b, topicOf(c, l.partitions), l.clients)}
		})
		for i, c := range builds {
			cached, synced := seen[2*i][0], seen[2*i+1][0]
			added := (middle(synced) - middle(cached)) / (slowDiskDelay.Seconds() * 1000)
			table += fmt.Sprintf("| %s | %d | %d | %v | %v | %.2f |\n", c.name, l.clients, l.partitions, cached, synced, added)
		}
	}
	b.Log("\n" + table)
}

// meanLatency returns the milliseconds that synchronous clients wait for a record of 200 bytes.
func (c contender) meanLatency(b *testing.B, topic string, clients int) float64 {
	b.Helper()
	duration := 3 * time.Second
	if strings.HasSuffix(c.setting, "=os") { // it writes many more records in that time
		duration = time.Second
	}
	args := fmt.Sprintf("bench produce -b %s --json --topic %s --sync --record-size 200 --concurrency %d --duration %v",
		c.addr, topic, clients, scaledTime(duration))
	out, errs, err := binary.Run(b.Context(), c.tool(b), nil, strings.Fields(args)...)
	var report struct {
		Latency struct {
			Mean float64 `json:"mean_ms"`
		} `json:"latency"`
	}
	if err != nil || json.Unmarshal([]byte(out), &report) != nil {
		b.Fatalf("%s: %s: %v\n%s%s", c.name, args, err, out, errs)
	}
	return report.Latency.Mean
}

// rateTable lists rates without and with a final sync, and their ratios to those of the row that base selects.
func rateTable(all []contender, seen [][]sample, base func(row int) int) string {
	table := "\n| Thousand records/s | Acknowledged | Ratio | With a final `sync` | Ratio |\n|---|---|---|---|---|\n"
	for i, s := range seen {
		to := seen[base(i)]
		table += fmt.Sprintf("| %s | %v | %.2f | %v | %.2f |\n", all[i].name, s[0], s[0].over(to[0]), s[1], s[1].over(to[1]))
	}
	return table
}

// BenchmarkBulkSync writes 1 GB to six partitions with three replicas, and compares ack=fsync with ack=os.
func BenchmarkBulkSync(b *testing.B) {
	const records = 1_000_000
	all := inBothModes(eachBuild(b, func(program string) contender {
		c, _ := startNodes(b, program)
		return c
	}))
	seen := alternate(b, "bulk", all, rounds, func(c contender, topic string) []float64 {
		var synced float64
		rate := c.onReplicatedTopic(b, topic, clusterLoad{"", 6, func(c contender, topic string) float64 {
			rate := c.rate(b, []string{"produce", "--topic", topic}, fmt.Sprint(scaled(records))) / 1000
			synced = withFinalSync(rate, records)
			return rate
		}})
		return []float64{rate, synced}
	})
	b.Log(rateTable(all, seen, func(row int) int { return row - row%2 }))
}

// withoutBucket starts a node of each build that uploads nothing.
func withoutBucket(b *testing.B) []contender {
	b.Helper()
	return eachBuild(b, func(program string) contender {
		node := binary.Serve(b, binary.Options{Path: program, Config: fmt.Sprintf("data_dir: %q\n", b.TempDir())})
		return contender{addr: node.Kafka, admin: node.Admin, pid: node.Pid(), untiered: true}
	})
}

// BenchmarkPerfTest runs kafka-producer-perf-test against brokers with the same work: neither uploads, and both
// have segments of the default size.
func BenchmarkPerfTest(b *testing.B) {
	requireJava(b)
	addr, pid, version := apacheNode(b, 1, free(b), "log.segment.delete.delay.ms=100\n")
	kafka := contender{name: "Apache Kafka " + version, addr: addr, pid: pid}
	all := append([]contender{kafka}, inBothModes(withoutBucket(b))...)
	w := workload{4, 200_000, [][2]string{{"", "ProducerPerformance --record-size 1024 --throughput -1"}, {"", finalSync}}}
	round := func(c contender, topic string) []float64 { return c.run(b, w, topic) }
	warmUp(b, "perf-warm", kafka, round)
	b.Log(rateTable(all, alternate(b, "perf", all, rounds, round), func(int) int { return 0 }))
}

// BenchmarkSingleNode runs the first produce workloads of BenchmarkPeers with ack=fsync, to compare builds.
func BenchmarkSingleNode(b *testing.B) {
	all := withoutBucket(b)
	for k, w := range workloads()[:3] {
		w.steps = [][2]string{w.steps[0], {"", finalSync}}
		seen := alternate(b, fmt.Sprint("single-", k), all, rounds, func(c contender, topic string) []float64 {
			return c.run(b, w, topic)
		})
		b.Log(w.steps[0][0] + rateTable(all, seen, func(int) int { return 0 }))
	}
}
