package cleaner

import "github.com/strandline-io/strandline/tiers/internal/metrics"

// CountPass adds the result of a pass to the metrics.
func CountPass(m *metrics.Set, r CompactionResult) {
	m.CompactedBytes.WithLabelValues("before").Add(float64(r.BytesBefore))
	m.CompactedBytes.WithLabelValues("after").Add(float64(r.BytesAfter))
	if r.Err != nil {
		return
	}
	m.ReplacedRecords.Add(float64(r.PolicyReplaced))
	for cause, n := range map[string]int64{
		"superseded": r.Superseded, "tombstone": r.Tombstones, "policy": r.PolicyDropped,
		"keyless": r.Keyless, "unreadable": r.Unreadable,
	} {
		m.CompactedRecords.WithLabelValues(cause).Add(float64(n))
	}
}
