package compat

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/pgsrv"
)

// clusterLoad is a row of the cluster's table. measure runs on a new topic with three replicas.
type clusterLoad struct {
	label      string
	partitions int
	measure    func(c contender, topic string) float64
}

// BenchmarkPeersCluster compares three nodes with three Kafka brokers. Topics have three replicas and
// min.insync.replicas=2. If STRANDLINE_TEST_COMPAT names a Markdown page, it replaces the table there.
func BenchmarkPeersCluster(b *testing.B) {
	kafka, ours, pids := startClusters(b)
	all := []contender{kafka, ours.with("strandline.ack=os"), ours.with("strandline.ack=fsync")}
	table := "| Three nodes | " + kafka.name + " | `ack=os` | `ack=fsync` (default) |\n|---|---|---|---|\n"
	rows := 0
	addRow := func(l clusterLoad) {
		rows++
		seen := inTurns(b, fmt.Sprint("cluster-", rows), all, rounds, func(c contender, topic string) []float64 {
			return []float64{c.onReplicatedTopic(b, topic, l)}
		})
		table += fmt.Sprintf("| %s | %v | %v | %v |\n", l.label, seen[0][0], seen[1][0], seen[2][0])
	}

	// Kafka's rate for small requests rises for a minute, too slowly for inTurns to notice.
	kafka.onReplicatedTopic(b, "strandline-bench-warm", clusterLoad{"", 100, synchronous(b, time.Minute)})
	for _, l := range clusterLoads(b) {
		addRow(l)
	}

	// The idle partitions come last, because they stay.
	for _, c := range []contender{kafka, ours} {
		c.createWithReplicas(b, "strandline-bench-idle", scaled(2000))
	}
	addRow(clusterLoad{"The same beside 2,000 idle partitions", 3, synchronous(b, clusterRound)})
	idle := idleCores(b, pids[kafka.pid], pids[ours.pid])
	table += fmt.Sprintf("| Cores that those partitions use without load | %.2f | %.2f | %.2[2]f |\n", idle[0], idle[1])
	publish(b, "bench-cluster", table)
}

// clusterRound is how long a load with a fixed duration runs.
const clusterRound = 8 * time.Second

func clusterLoads(b *testing.B) []clusterLoad {
	b.Helper()
	thousands := func(records int, command string) func(contender, string) float64 {
		return func(c contender, topic string) float64 {
			return c.rate(b, strings.Fields(command+" --topic "+topic), fmt.Sprint(scaled(records))) / 1000
		}
	}
	p99 := func(c contender, topic string) float64 {
		_, _, _, ms := c.produce(b, topic, "--rate 5000 --concurrency 8 --duration "+scaledTime(clusterRound).String())
		return ms
	}
	const perfTest = "ProducerPerformance --record-size 1024 --throughput -1"
	return []clusterLoad{
		// With Linux's defaults and up to 24 GiB of memory, three copies of a GiB make Kafka's pages reach the disk.
		{"Produce 1 KiB, 6 partitions, thousand records/s", 6, thousands(1_000_000, "produce")},
		{"kafka-producer-perf-test, 1 KiB, 6 partitions, thousand records/s", 6, thousands(200_000, perfTest)},
		{"5,000 records/s, 100 partitions, p99 in ms", 100, p99},
		{"32 synchronous clients, 100 partitions, thousand records/s", 100, synchronous(b, clusterRound)},
		{"32 synchronous clients, 3 partitions, thousand records/s", 3, synchronous(b, clusterRound)},
	}
}

// synchronous measures the thousands of records per second of 32 clients that wait for each acknowledgement.
func synchronous(b *testing.B, d time.Duration) func(contender, string) float64 {
	b.Helper()
	return func(c contender, topic string) float64 {
		const size = 200
		flags := fmt.Sprintf("--sync --concurrency 32 --record-size %d --duration %v", size, scaledTime(d))
		mib, _, _, _ := c.produce(b, topic, flags)
		return mib * (1 << 20) / size / 1000
	}
}

// scaledTime is like scaled, but leaves the clients enough time to connect.
func scaledTime(d time.Duration) time.Duration {
	return max(time.Duration(scaled(int(d.Milliseconds())))*time.Millisecond, time.Second)
}

// startClusters returns a contender for each cluster, and the processes of each by its contender's pid.
func startClusters(b *testing.B) (kafka, ours contender, pids map[int][]int) {
	b.Helper()
	requireJava(b)
	ours, nodes := startNodes(b, binary.Build(b))
	controller := free(b)
	var brokers []int
	for id := 1; id <= 3; id++ {
		// The files of a deleted topic would otherwise stay for a minute, and several rounds could fill the disk.
		addr, pid, version := apacheNode(b, id, controller, "log.segment.delete.delay.ms=100\n")
		kafka = contender{name: "Apache Kafka " + version, addr: addr, pid: pid}
		brokers = append(brokers, kafka.pid)
	}
	return kafka, ours, map[int][]int{kafka.pid: brokers, ours.pid: nodes}
}

// startNodes starts three nodes of a program, with a database and a bucket of their own.
func startNodes(b *testing.B, program string) (ours contender, pids []int) {
	b.Helper()
	pg, bucket := pgsrv.Start(b), b.TempDir()
	for id := 1; id <= 3; id++ {
		node := binary.Serve(b, binary.Options{Path: program, Config: fmt.Sprintf(
			"node: {id: %d}\ndata_dir: %q\ncontrol: %q\nbucket: dir:%s\n", id, b.TempDir(), pg.URL("bench"), bucket)})
		ours = contender{name: "Strandline", addr: node.Kafka, admin: node.Admin, pid: node.Pid()}
		pids = append(pids, ours.pid)
	}
	return ours, pids
}

func (c contender) produce(b *testing.B, topic, flags string) (mib, cpuPerGiB, p50, p99 float64) {
	b.Helper()
	return c.bench(b, c.tool(b), strings.Fields("produce --topic "+topic+" "+flags)...)
}

// createWithReplicas creates a topic, and writes to it so that its followers are fetching.
func (c contender) createWithReplicas(b *testing.B, topic string, partitions int) {
	b.Helper()
	flags := fmt.Sprintf("--create --partitions %d --replicas 3 --set min.insync.replicas=2 --records 2000", partitions)
	if c.setting != "" {
		flags += " --set " + c.setting
	}
	if c.admin != "" { // a deleted topic would be uploaded to the trash during the next round
		flags += " --set strandline.undo.ms=0"
	}
	c.produce(b, topic, flags)
}

// onReplicatedTopic runs one round of a load on a topic that it creates and deletes.
func (c contender) onReplicatedTopic(b *testing.B, topic string, l clusterLoad) float64 {
	b.Helper()
	c.createWithReplicas(b, topic, l.partitions)
	syscall.Sync() // the previous broker's unwritten data must not slow this one
	figure := l.measure(c, topic)
	c.produce(b, topic, "--records 1 --cleanup")
	return figure
}

// idleCores returns the cores that each group of processes uses without load.
func idleCores(b *testing.B, groups ...[]int) []float64 {
	b.Helper()
	period, cores := scaledTime(30*time.Second), make([]float64, len(groups))
	add := func(sign float64) {
		for i, pids := range groups {
			for _, pid := range pids {
				cores[i] += sign * cpu(b, pid) / period.Seconds()
			}
		}
	}
	time.Sleep(period) // the last topic is still being deleted
	add(-1)
	time.Sleep(period)
	add(1)
	return cores
}
