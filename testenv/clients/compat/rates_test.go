package compat

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/testenv/binary"
)

// contender is a broker in one way of writing.
type contender struct {
	name, addr string
	admin      string // empty for Apache Kafka
	pid        int
	setting    string // of its topic, NAME=VALUE, empty for none
	program    string // has the bench command; empty for this build
	untiered   bool   // the node has no bucket, and needs no small segments
}

// tool returns the program that loads the broker.
func (c contender) tool(t testing.TB) string {
	t.Helper()
	if c.program != "" {
		return c.program
	}
	return binary.Build(t)
}

// configs returns the settings of its topic.
func (c contender) configs() map[string]*string {
	configs := map[string]*string{}
	if name, value, ok := strings.Cut(c.setting, "="); ok {
		configs[name] = &value
	}
	return configs
}

const (
	rounds     = 3
	bulk       = 200_000 // records of 1 KiB
	steadyRate = 2000    // records per second
)

// once returns the MiB/s and the CPU seconds per GiB of producing and of consuming, and then the p50 and
// p99 of a steady producer in ms.
func (c contender) once(t testing.TB, path string) []float64 {
	t.Helper()
	create := []string{"--create"}
	if c.setting != "" {
		create = append(create, "--set", c.setting)
	}
	produce := append([]string{"produce"}, create...)
	in, inCPU, _, _ := c.bench(t, path, append(produce, "--records", fmt.Sprint(scaled(bulk)))...)
	out, outCPU, _, _ := c.bench(t, path, "consume", "--cleanup")
	steady := []string{"--rate", fmt.Sprint(steadyRate), "--duration", fmt.Sprint(scaled(3000), "ms"), "--cleanup"}
	_, _, p50, p99 := c.bench(t, path, append(produce, steady...)...)
	return []float64{in, inCPU, out, outCPU, p50, p99}
}

// bench runs the tool and counts the broker's processor time meanwhile.
func (c contender) bench(t testing.TB, path string, args ...string) (mib, cpuPerGiB, p50, p99 float64) {
	t.Helper()
	before := cpu(t, c.pid)
	out, errs, err := binary.Run(t.Context(), path, nil, append([]string{"bench"}, append(args, "-b", c.addr, "--json")...)...)
	if err != nil {
		t.Fatalf("%s: bench %s: %v\n%s%s", c.name, strings.Join(args, " "), err, out, errs)
	}
	var m struct {
		Records int64   `json:"records"`
		MiB     float64 `json:"mib_per_s"`
		Latency *struct {
			P50 float64 `json:"p50_ms"`
			P99 float64 `json:"p99_ms"`
		} `json:"latency"`
	}
	if err := json.Unmarshal([]byte(out), &m); err != nil {
		t.Fatal(err)
	}
	if m.Latency != nil {
		p50, p99 = m.Latency.P50, m.Latency.P99
	}
	return m.MiB, (cpu(t, c.pid) - before) / (float64(m.Records) / (1 << 20)), p50, p99
}

// cpu is the processor time of a process in seconds, of user and kernel.
func cpu(t testing.TB, pid int) float64 {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(b), ") ") // the name may hold spaces
	var user, system float64
	fields := strings.Fields(rest)
	if _, err := fmt.Sscan(fields[11]+" "+fields[12], &user, &system); err != nil {
		t.Fatal(err)
	}
	return (user + system) / 100 // Linux always reports hundredths of a second
}
