package remote

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/strandline-io/strandline/tiers"
)

// The two objects of a segment differ only in their key suffix:
//
//	topics/<topic id>/<partition>/<gen>/<base>-<epoch>-<segment id>.log    the records, Kafka's .log byte for byte
//	topics/<topic id>/<partition>/<gen>/<base>-<epoch>-<segment id>.meta   the metadata object
//
// IDs are 32 lower-case hexadecimal digits. Numbers are decimal with a fixed width, 20 digits for
// the base offset and 10 for the others, so keys sort in log order. The epoch is the leader epoch
// of the node that uploaded the segment.
const (
	topicsPrefix  = "topics/"
	recordsEnding = ".log"
	metaEnding    = ".meta"
)

// maxKeyPart is the length limit of a path component in versitygw and common file systems, minus
// space for a temporary suffix.
const maxKeyPart = 200

// maxKey is S3's limit on the length of a key.
const maxKey = 1024

// SegmentKey returns the key of the records object of seg.
func SegmentKey(seg tiers.RemoteSegment) string { return segmentStem(seg) + recordsEnding }

// MetaKey returns the key of the metadata object of seg.
func MetaKey(seg tiers.RemoteSegment) string { return segmentStem(seg) + metaEnding }

func segmentStem(seg tiers.RemoteSegment) string {
	return fmt.Sprintf("%s%010d/%020d-%010d-%s", PartitionPrefix(seg.Partition), max(0, seg.Gen), max(0, seg.Base),
		max(0, seg.CopierEpoch), seg.ID.Hex())
}

// TopicPrefix returns the key prefix of all segments of a topic.
func TopicPrefix(id tiers.TopicID) string { return topicsPrefix + id.Hex() + "/" }

// PartitionPrefix returns the key prefix of all segments of a partition, in every history.
func PartitionPrefix(id tiers.PartitionID) string {
	return fmt.Sprintf("%s%010d/", TopicPrefix(id.Topic), max(0, id.Index))
}

// SegmentName holds the fields of a segment object's key.
type SegmentName struct {
	Partition tiers.PartitionID
	Gen       tiers.HistoryGen
	Base      tiers.Offset
	Epoch     tiers.LeaderEpoch // the uploader's leader epoch
	ID        tiers.SegmentID
	Meta      bool // the metadata object, not the records
}

var segmentKey = regexp.MustCompile(`^topics/([0-9a-f]{32})/([0-9]{10})/([0-9]{10})/([0-9]{20})-([0-9]{10})-([0-9a-f]{32})\.(log|meta)$`)

// ParseKey parses a key from SegmentKey or MetaKey. It returns ErrBadKey for any other key.
func ParseKey(key string) (SegmentName, error) {
	m := segmentKey.FindStringSubmatch(key)
	if m == nil {
		return SegmentName{}, fmt.Errorf("%w: %q is not the key of a segment", ErrBadKey, key)
	}
	topic, err := tiers.ParseTopicID(m[1])
	if err != nil {
		return SegmentName{}, fmt.Errorf("%w: parse segment key %q: %w", ErrBadKey, key, err)
	}
	id, err := tiers.ParseSegmentID(m[6])
	if err != nil {
		return SegmentName{}, fmt.Errorf("%w: parse segment key %q: %w", ErrBadKey, key, err)
	}
	var numbers [4]int64
	for i, bits := range []int{32, 32, 64, 32} {
		if numbers[i], err = strconv.ParseInt(m[2+i], 10, bits); err != nil {
			return SegmentName{}, fmt.Errorf("%w: parse segment key %q: %w", ErrBadKey, key, err)
		}
	}
	return SegmentName{
		Partition: tiers.PartitionID{Topic: topic, Index: int32(numbers[0])},
		Gen:       tiers.HistoryGen(numbers[1]),
		Base:      tiers.Offset(numbers[2]),
		Epoch:     tiers.LeaderEpoch(numbers[3]),
		ID:        id,
		Meta:      m[7] == metaEnding[1:],
	}, nil
}

// CheckKey returns ErrBadKey unless key is portable across object stores. Each slash-separated part
// must have 1 to 200 bytes of [A-Za-z0-9._=-] and must not be "." or "..".
func CheckKey(key string) error {
	if key == "" || len(key) > maxKey {
		return fmt.Errorf("%w: %q has %d bytes, expected 1 to %d", ErrBadKey, key, len(key), maxKey)
	}
	for part := range strings.SplitSeq(key, "/") {
		switch {
		case part == "":
			return fmt.Errorf("%w: %q has an empty path component", ErrBadKey, key)
		case len(part) > maxKeyPart:
			return fmt.Errorf("%w: %q has a path component of more than %d bytes", ErrBadKey, key, maxKeyPart)
		case part == "." || part == "..":
			return fmt.Errorf("%w: %q contains the path component %q, which is not allowed", ErrBadKey, key, part)
		}
		for i := range len(part) {
			if !keyByte(part[i]) {
				return fmt.Errorf("%w: %q contains %q, but only letters, digits and . _ = - are allowed", ErrBadKey, key, part[i])
			}
		}
	}
	return nil
}

func keyByte(b byte) bool {
	return b >= 'a' && b <= 'z' || b >= 'A' && b <= 'Z' || b >= '0' && b <= '9' || strings.IndexByte("._=-", b) >= 0
}

// ProducersPrefix is the prefix of the keys that ProducersKey returns.
const ProducersPrefix = "producers/"

// ProducersKey returns the key of the object that keeps a partition's producer state after its last
// remote segment is deleted.
func ProducersKey(id tiers.PartitionID) string {
	return fmt.Sprintf("%s%s/%010d", ProducersPrefix, id.Topic.Hex(), max(0, id.Index))
}
