package bench

import (
	"context"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

const (
	mebibyte = 1 << 20
	gibibyte = 1 << 30

	// The maximum latency in microseconds. Longer ones are recorded as this value.
	maxLatency = int64(10 * time.Minute / time.Microsecond)
	digits     = 3
)

// Latency is a distribution, in milliseconds.
type Latency struct {
	Count int64   `json:"count"`
	Mean  float64 `json:"mean_ms"`
	P50   float64 `json:"p50_ms"`
	P99   float64 `json:"p99_ms"`
	P999  float64 `json:"p999_ms"`
	Max   float64 `json:"max_ms"`
}

// stopwatch collects latencies. It is safe for concurrent use.
type stopwatch struct {
	mu sync.Mutex
	h  *hdrhistogram.Histogram
}

func newStopwatch() *stopwatch { return &stopwatch{h: hdrhistogram.New(1, maxLatency, digits)} }

func (s *stopwatch) record(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.h.RecordValue(max(1, min(maxLatency, d.Microseconds()))) // It is in the range.
}

// latency returns the distribution, or nil if nothing was recorded.
func (s *stopwatch) latency() *Latency {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.h.TotalCount() == 0 {
		return nil
	}
	ms := func(us int64) float64 { return float64(us) / 1000 }
	return &Latency{
		Count: s.h.TotalCount(), Mean: s.h.Mean() / 1000, P50: ms(s.h.ValueAtQuantile(50)), P99: ms(s.h.ValueAtQuantile(99)),
		P999: ms(s.h.ValueAtQuantile(99.9)), Max: ms(s.h.Max()),
	}
}

// merge adds the latencies of another stopwatch.
func (s *stopwatch) merge(o *stopwatch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.h.Merge(o.h)
}

// ClientCost is the resource usage of the benchmark process.
type ClientCost struct {
	CPUSeconds       float64 `json:"cpu_s"`
	CPUPerGiB        float64 `json:"cpu_s_per_gib"`
	AllocsPerRecord  float64 `json:"allocs_per_record"`
	AllocdPerRecord  float64 `json:"alloc_bytes_per_record"`
	GarbageCollected uint32  `json:"gc_cycles"`
}

// ServerCost is the resource usage of the server, from its metrics.
type ServerCost struct {
	CPUSeconds float64 `json:"cpu_s"`
	CPUPerGiB  float64 `json:"cpu_s_per_gib"`
	RSSBytes   int64   `json:"rss_bytes"` // at the end
	OpenFiles  int64   `json:"open_files"`
	BucketDown int64   `json:"bucket_down_bytes"` // downloaded for all clients
}

// meter measures the resource usage of a run.
type meter struct {
	began  time.Time
	cpu    float64
	mem    runtime.MemStats
	admin  string // admin address; if empty, the server is not measured
	server map[string]float64
}

func begin(ctx context.Context, admin string) (*meter, error) {
	m := &meter{admin: admin}
	if admin != "" {
		var err error
		if m.server, err = serverMetrics(ctx, admin); err != nil {
			return nil, err
		}
	}
	runtime.ReadMemStats(&m.mem)
	m.cpu, m.began = cpuSeconds(), time.Now()
	return m, nil
}

// end stores the duration, rates and resource usage in rep, whose Records and Bytes must be set.
func (m *meter) end(ctx context.Context, rep *Report, took time.Duration) error {
	cpu := cpuSeconds() - m.cpu
	var mem runtime.MemStats
	runtime.ReadMemStats(&mem)
	seconds, gib := max(took.Seconds(), 1e-9), float64(rep.Bytes)/gibibyte
	rep.Seconds = seconds
	rep.RecordsPerSecond = float64(rep.Records) / seconds
	rep.MiBPerSecond = float64(rep.Bytes) / mebibyte / seconds
	rep.Client = ClientCost{
		CPUSeconds: cpu, CPUPerGiB: over(cpu, gib), GarbageCollected: mem.NumGC - m.mem.NumGC,
		AllocsPerRecord: over(float64(mem.Mallocs-m.mem.Mallocs), float64(rep.Records)),
		AllocdPerRecord: over(float64(mem.TotalAlloc-m.mem.TotalAlloc), float64(rep.Records)),
	}
	if m.admin == "" {
		return nil
	}
	now, err := serverMetrics(ctx, m.admin)
	if err != nil {
		return err
	}
	cpu = now[metricCPU] - m.server[metricCPU]
	rep.Server = &ServerCost{
		CPUSeconds: cpu, CPUPerGiB: over(cpu, gib), RSSBytes: int64(now[metricRSS]), OpenFiles: int64(now[metricFiles]),
		BucketDown: int64(now[metricDown] - m.server[metricDown]),
	}
	return nil
}

// over returns a/b, or 0 if b is not positive.
func over(a, b float64) float64 {
	if b <= 0 {
		return 0
	}
	return a / b
}

// The standard Prometheus process metrics, and the bytes that a node has downloaded.
const (
	metricCPU   = "process_cpu_seconds_total"
	metricRSS   = "process_resident_memory_bytes"
	metricFiles = "process_open_fds"
	metricDown  = `strandline_bucket_bytes_total{direction="down"}`
)

// serverMetrics reads the metrics that a report needs from the server.
func serverMetrics(ctx context.Context, admin string) (out map[string]float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	text, err := client.FromEnvironment(admin).Metrics(ctx)
	if err != nil {
		return nil, fmt.Errorf("read metrics from --admin %s: %w", admin, err)
	}
	out = make(map[string]float64)
	for line := range strings.SplitSeq(text, "\n") {
		name, value, ok := strings.Cut(line, " ")
		if !ok || (name != metricCPU && name != metricRSS && name != metricFiles && name != metricDown) {
			continue
		}
		if out[name], err = strconv.ParseFloat(value, 64); err != nil {
			return nil, fmt.Errorf("parse the server's metric %s: %w", name, err)
		}
	}
	return out, nil
}
