package tiers

import (
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"fmt"
)

// TopicID identifies a topic (KIP-516). A topic that is recreated under the same name gets a new
// ID.
type TopicID [16]byte

// IsZero reports whether id is the zero ID, which no topic has.
func (id TopicID) IsZero() bool { return id == TopicID{} }

// String returns id as Kafka's tools print it: 22 characters of unpadded
// URL-safe base64.
func (id TopicID) String() string { return base64.RawURLEncoding.EncodeToString(id[:]) }

// Hex returns id as 32 lower-case hexadecimal digits, the form used in file
// names and object keys.
func (id TopicID) Hex() string { return hex.EncodeToString(id[:]) }

// ParseTopicID parses the output of String or Hex. It rejects non-canonical spellings.
func ParseTopicID(s string) (TopicID, error) {
	var id TopicID
	var err error
	switch len(s) {
	case hex.EncodedLen(len(id)):
		_, err = hex.Decode(id[:], []byte(s))
	case base64.RawURLEncoding.EncodedLen(len(id)):
		_, err = base64.RawURLEncoding.Decode(id[:], []byte(s))
	}
	if err != nil || s != id.String() && s != id.Hex() {
		return TopicID{}, fmt.Errorf("invalid topic id %q: expected 32 lower-case hexadecimal digits or 22 characters of URL-safe base64", s)
	}
	return id, nil
}

// SegmentID identifies a remote segment. IDs are never reused, even when an upload is retried (R3).
type SegmentID [16]byte

// Hex returns id as 32 lower-case hexadecimal digits.
func (id SegmentID) Hex() string { return hex.EncodeToString(id[:]) }

// String returns the same text as Hex.
func (id SegmentID) String() string { return id.Hex() }

// ParseSegmentID parses the output of Hex.
func ParseSegmentID(s string) (SegmentID, error) {
	var id SegmentID
	if len(s) == hex.EncodedLen(len(id)) {
		if _, err := hex.Decode(id[:], []byte(s)); err == nil && s == id.Hex() {
			return id, nil
		}
	}
	return SegmentID{}, fmt.Errorf("invalid segment id %q: expected 32 lower-case hexadecimal digits", s)
}

// HistoryGen is the durable number of a partition's history: one assignment of offsets to records.
// It starts at 1, and each purge increments it.
type HistoryGen int32

// HistoryID is a fencing token that identifies a history within this process. It is never reused
// (H1).
type HistoryID uint64

// PartitionID is the identity of a partition across renames and re-creations.
type PartitionID struct {
	Topic TopicID
	Index int32
}

// String formats p as topic ID and index.
func (p PartitionID) String() string { return fmt.Sprintf("%s-%d", p.Topic, p.Index) }

// TopicPartition identifies a partition by topic name.
type TopicPartition struct {
	Topic     string
	Partition int32
}

// String formats tp as "name-index", like Kafka.
func (tp TopicPartition) String() string { return fmt.Sprintf("%s-%d", tp.Topic, tp.Partition) }

// Compare orders by topic, then by partition.
func (tp TopicPartition) Compare(o TopicPartition) int {
	return cmp.Or(cmp.Compare(tp.Topic, o.Topic), cmp.Compare(tp.Partition, o.Partition))
}

// NodeID identifies a node in the cluster, like Kafka's broker ID.
type NodeID int32

// MarshalText implements encoding.TextMarshaler using Hex.
func (id TopicID) MarshalText() ([]byte, error) { return []byte(id.Hex()), nil }

// UnmarshalText implements encoding.TextUnmarshaler using ParseTopicID.
func (id *TopicID) UnmarshalText(b []byte) (err error) {
	*id, err = ParseTopicID(string(b))
	return err
}

// MarshalText implements encoding.TextMarshaler using Hex.
func (id SegmentID) MarshalText() ([]byte, error) { return []byte(id.Hex()), nil }

// UnmarshalText implements encoding.TextUnmarshaler using ParseSegmentID.
func (id *SegmentID) UnmarshalText(b []byte) (err error) {
	*id, err = ParseSegmentID(string(b))
	return err
}
