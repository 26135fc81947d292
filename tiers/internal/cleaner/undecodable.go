package cleaner

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// UndecodableError reports a batch that matches its checksum, but whose records cannot be read. No
// other copy can repair it. A pass cannot go around it either, because it may hold an older value of a
// key whose tombstone the pass would remove.
type UndecodableError struct {
	batch.Header
	name    tiers.TopicPartition
	limit   int64 // Log.MaxBatchBytes
	erasing bool
	err     error
}

func (l *Log) undecodable(h batch.Header, err error) error {
	return &UndecodableError{h, l.Name, l.MaxBatchBytes, l.Erasing, err}
}

func (e *UndecodableError) Unwrap() error { return e.err }

func (e *UndecodableError) Error() string {
	var remedies []string
	if tiers.KindOf(e.err) == tiers.MessageTooLarge {
		remedies = append(remedies, "raise strandline.max.decompressed.batch.bytes")
	}
	if !e.erasing { // only a batch at which a compaction pass has failed can be given up
		remedies = append(remedies, fmt.Sprintf(
			"delete only these records with `strandline topic reopen %s/%d --accept-loss`", e.name.Topic, e.name.Partition))
	}
	text := fmt.Sprintf("read offsets [%d,%d): %v", e.BaseOffset, e.Next(), e.err)
	if len(remedies) == 0 {
		return text
	}
	return text + "; " + strings.Join(remedies, ", or ")
}

// Losses holds the undecodable batches of a partition that an operator has given up. Passes remove
// their records. It is safe for concurrent use, and the zero value is ready.
type Losses struct {
	mu      sync.Mutex
	batches []*UndecodableError // with whole headers, so that no batch written after a truncation matches
}

// Accept gives up the batch at which a pass has failed.
func (l *Losses) Accept(bad *UndecodableError, log hclog.Logger) {
	log.Error("deleting undecodable records because the operator accepted the loss",
		"from_offset", bad.BaseOffset, "end_offset", bad.Next())
	l.mu.Lock()
	defer l.mu.Unlock()
	l.batches = append(l.batches, bad)
}

// List returns the batches for Log.GivenUp. It omits those that failed under a lower limit than
// maxBatchBytes, because they may be readable now.
func (l *Losses) List(maxBatchBytes int64) (headers []batch.Header) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, bad := range l.batches {
		if bad.limit >= maxBatchBytes {
			headers = append(headers, bad.Header)
		}
	}
	return headers
}

func (l *Log) givenUp(h batch.Header) bool { return slices.Contains(l.GivenUp, h) }
