// Package bench implements the produce, consume, cold read, group and rebuild benchmarks. The
// Kafka benchmarks use only standard requests, so they work with any server.
//
// A record counts when it is acknowledged or consumed. A run that ends early reports its partial
// measurements. Each payload has a run ID, a sequence number and a checksum, which reveal lost,
// duplicated, reordered and corrupt records. Writing to a topic that is not a benchmark topic
// requires confirmation.
package bench

import (
	"errors"
	"fmt"
	"strings"
)

// TopicPrefix marks benchmark topics, which may be written to and deleted without confirmation.
const TopicPrefix = "strandline-bench"

// ErrRefused reports that a run would modify data that does not belong to a benchmark.
var ErrRefused = errors.New("refused")

// ownTopic reports whether name is a benchmark topic.
func ownTopic(name string) bool { return strings.HasPrefix(name, TopicPrefix) }

func reject(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrRefused, fmt.Sprintf(format, args...))
}
