package sqlstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// This file encodes the structured columns, as described in docs/internals/format/control-plane.md. The
// decoders check every length against a limit before they allocate.

var errShort = errors.New("unexpected end of data")

// reader decodes a blob. After the first error, its methods return zero values.
type reader struct {
	b   []byte
	err error
}

func (r *reader) uvarint(limit uint64) uint64 {
	v, n := binary.Uvarint(r.b)
	switch {
	case r.err != nil:
		return 0
	case n <= 0:
		r.err = errShort
		return 0
	case v > limit:
		r.err = fmt.Errorf("the stored data contains the number %d where at most %d is allowed", v, limit)
		return 0
	}
	r.b = r.b[n:]
	return v
}

func (r *reader) varint() int64 {
	v, n := binary.Varint(r.b)
	if r.err == nil && n <= 0 {
		r.err = errShort
	}
	if r.err != nil {
		return 0
	}
	r.b = r.b[n:]
	return v
}

func (r *reader) bytes(limit int) []byte {
	n := int(r.uvarint(uint64(limit)))
	if r.err == nil && n > len(r.b) {
		r.err = errShort
	}
	if r.err != nil {
		return nil
	}
	out := r.b[:n]
	r.b = r.b[n:]
	return out
}

// count reads the length of a list whose elements occupy at least size bytes each.
func (r *reader) count(limit, size int) int {
	n := int(r.uvarint(uint64(limit)))
	if r.err == nil && n > len(r.b)/size {
		r.err = errShort
	}
	if r.err != nil {
		return 0
	}
	return n
}

func (r *reader) end() error {
	if r.err == nil && len(r.b) > 0 {
		r.err = fmt.Errorf("%d unexpected bytes follow the end of the encoded data", len(r.b))
	}
	return r.err
}

// encodeLineage encodes the entry count, then each entry's epoch and start offset as deltas from
// the previous entry.
func encodeLineage(l tiers.Lineage) []byte {
	b := binary.AppendUvarint(make([]byte, 0, 2+6*len(l)), uint64(len(l)))
	var last tiers.EpochStart
	for _, e := range l {
		b = binary.AppendUvarint(b, uint64(e.Epoch-last.Epoch))
		b = binary.AppendUvarint(b, uint64(e.Start-last.Start))
		last = e
	}
	return b
}

func decodeLineage(b []byte) (tiers.Lineage, error) {
	r := reader{b: b}
	out := make(tiers.Lineage, 0, r.count(control.MaxLineage, 2))
	var last tiers.EpochStart
	for range cap(out) {
		epoch := int64(last.Epoch) + int64(r.uvarint(math.MaxInt32))
		start := uint64(last.Start) + r.uvarint(math.MaxInt64)
		if r.err == nil && (epoch > math.MaxInt32 || start > math.MaxInt64) {
			r.err = errors.New("a stored leader epoch or its start offset overflows its integer type")
		}
		if r.err != nil {
			break
		}
		last = tiers.EpochStart{Epoch: tiers.LeaderEpoch(epoch), Start: tiers.Offset(start)}
		out = append(out, last)
	}
	if err := r.end(); err != nil {
		return nil, fmt.Errorf("lineage: %w", err)
	}
	if err := out.Valid(); err != nil {
		return nil, err
	}
	return out, nil
}

// encodeChange encodes the changed topic or log start offset. The revision and the deletion flag
// are stored in separate columns.
func encodeChange(c control.Change) []byte {
	if c.Raised == nil {
		return encodeTopic(c.Topic)
	}
	r := c.Raised
	b := append(make([]byte, 0, 40), kindRaised)
	b = append(b, r.Partition.Topic[:]...)
	b = binary.AppendUvarint(b, uint64(r.Partition.Index))
	b = binary.AppendUvarint(b, uint64(r.Gen))
	return binary.AppendUvarint(b, uint64(r.LogStart))
}

func decodeChange(b []byte) (control.Change, error) {
	if len(b) == 0 || b[0] != kindRaised {
		t, err := decodeTopic(b)
		return control.Change{Topic: t}, err
	}
	out := control.Raised{}
	if len(b) < 1+len(out.Partition.Topic) {
		return control.Change{}, fmt.Errorf("decode a log start offset change: %w", errShort)
	}
	copy(out.Partition.Topic[:], b[1:])
	r := reader{b: b[1+len(out.Partition.Topic):]}
	out.Partition.Index = int32(r.uvarint(math.MaxInt32))
	out.Gen = tiers.HistoryGen(r.uvarint(math.MaxInt32))
	out.LogStart = tiers.Offset(r.uvarint(math.MaxInt64))
	if err := r.end(); err != nil {
		return control.Change{}, fmt.Errorf("decode a log start offset change: %w", err)
	}
	return control.Change{Raised: &out}, nil
}

// The first byte of changes.topic.
const (
	kindTopic1 = 1 // until version 3 of the tables: partitions without first epochs
	kindRaised = 2 // since version 2 of the tables
	kindTopic  = 3 // since version 3 of the tables
	kindSealed = 4 // since version 7 of the tables: kindTopic, with a seal state for each partition
	kindPlaced = 5 // only in a cluster: kindSealed, with a placement for each partition
)

// encodeTopic encodes the kind, ID, name, revision, creation time, sorted configs and partitions.
func encodeTopic(t control.Topic) []byte {
	b := append([]byte{kindTopic}, t.ID[:]...)
	if t.UsesSeal() {
		b[0] = kindSealed
	}
	if slices.ContainsFunc(t.Partitions, func(p control.Partition) bool { return !p.Placement.IsZero() }) {
		b[0] = kindPlaced
	}
	b = appendString(b, t.Name)
	b = binary.AppendUvarint(b, uint64(t.Rev))
	b = binary.AppendVarint(b, t.CreatedAt.UnixMilli())
	b = binary.AppendUvarint(b, uint64(len(t.Configs)))
	for _, k := range slices.Sorted(maps.Keys(t.Configs)) {
		b = appendString(appendString(b, k), t.Configs[k])
	}
	b = binary.AppendUvarint(b, uint64(len(t.Partitions)))
	for _, p := range t.Partitions {
		b = binary.AppendUvarint(b, uint64(p.Gen))
		b = binary.AppendUvarint(b, uint64(p.Leader))
		b = binary.AppendUvarint(b, uint64(p.Epoch))
		b = binary.AppendUvarint(b, uint64(p.LogStart))
		b = binary.AppendUvarint(b, uint64(p.FirstEpoch))
		b = appendNodes(appendNodes(b, p.Replicas), p.InSync)
		if b[0] >= kindSealed {
			b = append(b, encodeSeal(p.Seal)...)
		}
		if b[0] == kindPlaced {
			b = append(b, encodePlacement(p.Placement)...)
		}
	}
	return b
}

// appendNodes appends a count followed by the node IDs.
func appendNodes(b []byte, nodes []tiers.NodeID) []byte {
	b = binary.AppendUvarint(b, uint64(len(nodes)))
	for _, n := range nodes {
		b = binary.AppendUvarint(b, uint64(n))
	}
	return b
}

// maxReplicas is the maximum number of replicas of a partition.
const maxReplicas = 1000

func (r *reader) nodes() []tiers.NodeID {
	n := r.count(maxReplicas, 1)
	if n == 0 {
		return nil
	}
	out := make([]tiers.NodeID, n)
	for i := range out {
		out[i] = tiers.NodeID(r.uvarint(math.MaxInt32))
	}
	return out
}

// encodeNodes encodes the replicas or in_sync column. An empty list is an empty blob.
func encodeNodes(nodes []tiers.NodeID) []byte {
	if len(nodes) == 0 {
		return []byte{}
	}
	return appendNodes(nil, nodes)
}

func decodeNodes(b []byte) ([]tiers.NodeID, error) {
	if len(b) == 0 {
		return nil, nil
	}
	r := reader{b: b}
	out := r.nodes()
	return out, r.end()
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func decodeTopic(b []byte) (control.Topic, error) {
	var t control.Topic
	if len(b) < 1+len(t.ID) {
		return t, fmt.Errorf("topic: %w", errShort)
	}
	if b[0] != kindTopic && b[0] != kindTopic1 && b[0] != kindSealed && b[0] != kindPlaced {
		return t, fmt.Errorf("the stored topic has unknown format version %d", b[0])
	}
	copy(t.ID[:], b[1:])
	r := reader{b: b[1+len(t.ID):]}
	t.Name = string(r.bytes(control.MaxTopicName))
	t.Rev = control.Rev(r.uvarint(math.MaxInt64))
	t.CreatedAt = time.UnixMilli(r.varint()).UTC()
	t.Configs = map[string]string{}
	for range r.count(control.MaxConfigs, 2) {
		k := string(r.bytes(control.MaxConfigBytes))
		t.Configs[k] = string(r.bytes(control.MaxConfigBytes))
	}
	n := r.count(control.MaxPartitions, 4)
	t.Partitions = make([]control.Partition, n)
	for i := range n {
		t.Partitions[i] = control.Partition{
			Index:    int32(i),
			Gen:      tiers.HistoryGen(r.uvarint(math.MaxInt32)),
			Leader:   tiers.NodeID(r.uvarint(math.MaxInt32)),
			Epoch:    tiers.LeaderEpoch(r.uvarint(math.MaxInt32)),
			LogStart: tiers.Offset(r.uvarint(math.MaxInt64)),
		}
		if b[0] != kindTopic1 {
			t.Partitions[i].FirstEpoch = tiers.LeaderEpoch(r.uvarint(math.MaxInt32))
			t.Partitions[i].Replicas, t.Partitions[i].InSync = r.nodes(), r.nodes()
		}
		if b[0] >= kindSealed {
			t.Partitions[i].Seal = r.seal()
		}
		if b[0] == kindPlaced {
			t.Partitions[i].Placement = r.placement()
		}
	}
	if err := r.end(); err != nil {
		return control.Topic{}, fmt.Errorf("topic: %w", err)
	}
	return t, nil
}
