package doctor

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"runtime/debug"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/human"
)

const (
	// segmentFiles is the maximum number of segment files that a node keeps open.
	segmentFiles = 7500
	// otherFiles covers the control database, the listeners and bucket connections.
	otherFiles = 500
	// baseMemory is the memory of a node with 10,000 partitions, excluding caches and requests.
	baseMemory = 256 << 20
)

// machine checks the limits of a process.
func (e *checker) machine(context.Context) []Check {
	files, err := gateway.OpenFileLimit()
	checks := []Check{evaluateFiles(files, e.c.Kafka.MaxConnections)}
	if err != nil {
		checks[0] = skip("limits.files", "%v", err)
	}
	return append(checks, Memory(e.c))
}

// Memory checks that the configured caches and buffers fit into the node's memory.
func Memory(c gateway.Config) Check {
	limit, what := memoryLimit()
	if configured := c.MemoryLimit(limit); configured != limit {
		limit, what = configured, "memory_bytes"
	}
	return evaluateMemory(limit, what, memoryWanted(c))
}

func evaluateFiles(limit uint64, connections int64) Check {
	want := uint64(segmentFiles + otherFiles + connections)
	c := ok("limits.files", "the limit is %d open files", limit)
	c.Values = map[string]float64{"limit": float64(limit), "wanted": float64(want)}
	advice := fmt.Sprintf("raise the open file limit to %d or more (LimitNOFILE= in the systemd unit, ulimit -n, or --ulimit nofile= for a container)", want)
	switch {
	case limit < segmentFiles+otherFiles:
		c.Found += fmt.Sprintf("; to fit, the node keeps fewer than %d segment files open and is slower", segmentFiles)
		return c.fail("%s", advice)
	case limit < want:
		c.Found += fmt.Sprintf(", too few for %d segment files plus %d connections (kafka.max_connections)", segmentFiles, connections)
		return c.warn("%s, or lower kafka.max_connections", advice)
	}
	return c
}

// AvailableMemory returns the container's or machine's memory, or 0 if it is unknown.
func AvailableMemory() int64 {
	limit, _ := memoryLimit()
	return limit
}

// LimitHeap sets the Go runtime's soft memory limit, unless GOMEMLIMIT is set. It leaves a tenth, or
// at least 64 MiB, for the program's code and other memory that the runtime does not count. Without
// a limit, the heap grows to twice the live data between collections.
func LimitHeap(c gateway.Config) {
	if limit := c.MemoryLimit(AvailableMemory()); limit > 0 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(max(limit/2, limit-max(limit/10, 64<<20)))
	}
}

// memoryWanted returns the bytes of memory that a node may use with this configuration.
func memoryWanted(c gateway.Config) int64 {
	return min(baseMemory, cmp.Or(c.MemoryLimit(AvailableMemory())/4, baseMemory)) + c.CacheBytes + c.Kafka.InFlightRequestBytes + c.Kafka.InFlightResponseBytes + c.Groups.MaxBytes
}

// evaluateMemory compares the memory limit, which is 0 if unknown, with the estimated use.
func evaluateMemory(limit int64, what string, want int64) Check {
	if limit <= 0 {
		return skip("limits.memory", "this machine's memory size is unknown; with this configuration the node may use %s", human.FormatSize(want))
	}
	c := ok("limits.memory", "memory limit %s (%s); estimated use under load %s", human.FormatSize(limit), what, human.FormatSize(want))
	if want < limit {
		c.Found += fmt.Sprintf(", and up to %s between garbage collections", human.FormatSize(min(2*want, limit)))
	}
	c.Values = map[string]float64{"limit_bytes": float64(limit), "wanted_bytes": float64(want)}
	switch {
	case want > limit:
		return c.fail("lower cache.bytes, kafka.in_flight_request_bytes or kafka.in_flight_response_bytes, or give the node more memory: the process would run out of memory under load")
	case want > limit/4*3:
		return c.warn("leave memory for the page cache and the runtime: lower cache.bytes or the in-flight limits, or add memory")
	}
	return c
}
