package broker

import (
	"encoding/binary"
	"math/rand/v2"

	"github.com/strandline-io/strandline/tiers"
)

// PartitionOf returns the partition that Kafka's default partitioner chooses for a key.
func PartitionOf(key []byte, partitions int) int32 {
	return int32((murmur2(key) & 0x7fffffff) % uint32(partitions))
}

// AnyPartition returns a random available partition, for records without a key.
func (b *Broker) AnyPartition(topic string) (int32, error) {
	e, ok := b.Catalog().byName[topic]
	if !ok {
		return 0, tiers.E(tiers.UnknownTopicOrPartition, "choose a partition", topic, "there is no such topic")
	}
	first := rand.IntN(len(e.slots)) //nolint:gosec // it spreads load, nothing depends on it
	for i := range e.slots {
		at := int32((first + i) % len(e.slots))
		if p := e.topic.Partitions[at]; !b.o.Mesh.IsLocal(p.Leader) {
			if b.o.Cluster.State().HasLeader(p) {
				return at, nil
			}
		} else if o, err := e.owner(at); err == nil && o.View().Err == nil {
			return at, nil
		}
	}
	_, err := e.owner(int32(first))
	if err == nil {
		err = tiers.E(tiers.StorageFailed, "choose a partition", topic, "none of the topic's partitions is available")
	}
	return 0, err
}

// murmur2 is MurmurHash2 with the seed of Kafka's clients.
func murmur2(b []byte) uint32 {
	const (
		m    = 0x5bd1e995
		r    = 24
		seed = 0x9747b28c
	)
	h := uint32(seed) ^ uint32(len(b))
	for ; len(b) >= 4; b = b[4:] {
		k := binary.LittleEndian.Uint32(b) * m
		k ^= k >> r
		h = h*m ^ k*m
	}
	for i, c := range b {
		h ^= uint32(c) << (8 * i)
	}
	if len(b) > 0 {
		h *= m
	}
	h ^= h >> 13
	h *= m
	return h ^ h>>15
}
