package compat

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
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
}

// configs returns the settings of its topic.
func (c contender) configs() map[string]*string {
	configs := map[string]*string{}
	if name, value, ok := strings.Cut(c.setting, "="); ok {
		configs[name] = &value
	}
	return configs
}

// rate is what a contender did, each figure the median of the rounds.
type rate struct {
	contender
	Produce, Consume       float64 // MiB/s
	ProduceCPU, ConsumeCPU float64 // seconds of the broker's per GiB
	P50, P99               float64 // ms, of records at a fixed rate
}

const (
	rounds     = 3
	bulk       = 200_000 // records of 1 KiB
	steadyRate = 2000    // records per second
)

// measure has `strandline bench` put the same load on all of them, in turns.
func measure(t testing.TB, path string, all []contender) []rate {
	t.Helper()
	seen := make([][]rate, len(all))
	for round := range rounds + 1 {
		for i, c := range all {
			r := c.once(t, path)
			if round > 0 { // the first one warms up
				seen[i] = append(seen[i], r)
			}
		}
	}
	out := make([]rate, len(all))
	for i, c := range all {
		out[i] = rate{
			c, median(seen[i], func(r rate) float64 { return r.Produce }), median(seen[i], func(r rate) float64 { return r.Consume }),
			median(seen[i], func(r rate) float64 { return r.ProduceCPU }), median(seen[i], func(r rate) float64 { return r.ConsumeCPU }),
			median(seen[i], func(r rate) float64 { return r.P50 }), median(seen[i], func(r rate) float64 { return r.P99 }),
		}
	}
	return out
}

func median(rs []rate, of func(rate) float64) float64 {
	var all []float64
	for _, r := range rs {
		all = append(all, of(r))
	}
	slices.Sort(all)
	return all[len(all)/2]
}

func (c contender) once(t testing.TB, path string) (r rate) {
	t.Helper()
	create := []string{"--create"}
	if c.setting != "" {
		create = append(create, "--set", c.setting)
	}
	r.Produce, r.ProduceCPU, _, _ = c.bench(t, path, append([]string{"produce", "--records", fmt.Sprint(scaled(bulk))}, create...)...)
	r.Consume, r.ConsumeCPU, _, _ = c.bench(t, path, "consume", "--cleanup")
	_, _, r.P50, r.P99 = c.bench(t, path, append([]string{"produce", "--rate", fmt.Sprint(steadyRate), "--duration", fmt.Sprint(scaled(3000), "ms"), "--cleanup"}, create...)...)
	return r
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
