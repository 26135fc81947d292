package gateway

import "cmp"

const (
	// fullMemory is the memory for which the default sizes of caches and buffers are chosen.
	fullMemory = 2 << 30
	// minMemory is the smallest memory_bytes.
	minMemory = 128 << 20
	// minPolicyMemory is the smallest default for a policy instance. Existing modules rely on it.
	minPolicyMemory = 16 << 20
)

// FitMemory shrinks the caches and buffers that were not configured, in proportion, if the node has
// less than 2 GiB. available is the container's or machine's limit, or 0 if it is unknown.
func (l *Loaded) FitMemory(available int64) {
	limit := l.MemoryLimit(available)
	if limit == 0 || limit >= fullMemory {
		return
	}
	derive := func(key string, value *int64, to int64) {
		if _, configured := l.origins[key]; !configured && to != *value {
			*value, l.origins[key] = to, "memory limit "+FormatBytes(limit)
		}
	}
	scaled := func(size int64) int64 { return (size >> 20) * max(limit, minMemory) / fullMemory << 20 }
	for key, value := range map[string]*int64{
		"cache.bytes": &l.CacheBytes, "cache.meta_bytes": &l.CacheMetaBytes, "cleaner.map_bytes": &l.Cleaner.MapBytes,
		"diskless.buffer_bytes": &l.Diskless.BufferBytes, "diskless.cache_bytes": &l.Diskless.CacheBytes,
		"groups.max_bytes": &l.Groups.MaxBytes, "policies.loaded_bytes": &l.Policies.LoadedBytes,
		"kafka.in_flight_response_bytes": &l.Kafka.InFlightResponseBytes, "kafka.fetch_max_bytes": &l.Kafka.FetchMaxBytes,
	} {
		derive(key, value, scaled(*value))
	}
	derive("policies.memory_bytes", &l.Policies.MemoryBytes, max(scaled(l.Policies.MemoryBytes), minPolicyMemory))
	// Lowering the request limit rejects requests, so it is kept as long as one fits.
	derive("kafka.max_request_bytes", &l.Kafka.MaxRequestBytes, min(l.Kafka.MaxRequestBytes, max(limit, minMemory)/5>>20<<20))
	derive("kafka.in_flight_request_bytes", &l.Kafka.InFlightRequestBytes, max(scaled(l.Kafka.InFlightRequestBytes), l.Kafka.MaxRequestBytes))
}

// MemoryLimit returns the lower of memory_bytes and available, where 0 means no limit.
func (c *Config) MemoryLimit(available int64) int64 {
	return min(cmp.Or(c.MemoryBytes, available), cmp.Or(available, c.MemoryBytes))
}
