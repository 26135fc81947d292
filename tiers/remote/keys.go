package remote

import (
	"encoding/hex"
	"fmt"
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

	numberWidth  = 10
	offsetWidth  = 20
	maxObjectKey = 131 // the length of the key of a metadata object
)

// maxKeyPart is the length limit of a path component in versitygw and common file systems, minus
// space for a temporary suffix.
const maxKeyPart = 200

// maxKey is S3's limit on the length of a key.
const maxKey = 1024

// SegmentKey returns the key of the records object of seg.
func SegmentKey(seg tiers.RemoteSegment) string { return objectKey(seg, false) }

// MetaKey returns the key of the metadata object of seg.
func MetaKey(seg tiers.RemoteSegment) string { return objectKey(seg, true) }

func objectKey(seg tiers.RemoteSegment, meta bool) string {
	name := SegmentName{seg.Partition, seg.Gen, seg.Base, seg.CopierEpoch, seg.ID, meta}
	return string(name.appendKey(make([]byte, 0, maxObjectKey)))
}

// appendKey avoids fmt, as ParseKey avoids regexp, because a rebuild calls both several times for each object.
func (n SegmentName) appendKey(b []byte) []byte {
	b = hex.AppendEncode(append(b, topicsPrefix...), n.Partition.Topic[:])
	b = appendPadded(append(b, '/'), int64(n.Partition.Index), numberWidth)
	b = appendPadded(append(b, '/'), int64(n.Gen), numberWidth)
	b = appendPadded(append(b, '/'), int64(n.Base), offsetWidth)
	b = appendPadded(append(b, '-'), int64(n.Epoch), numberWidth)
	b = hex.AppendEncode(append(b, '-'), n.ID[:])
	if n.Meta {
		return append(b, metaEnding...)
	}
	return append(b, recordsEnding...)
}

// appendPadded writes a negative number as 0.
func appendPadded(b []byte, n int64, width int) []byte {
	const zeros = "00000000000000000000"
	digits := strconv.AppendInt(make([]byte, 0, offsetWidth), max(0, n), 10)
	return append(append(b, zeros[:width-len(digits)]...), digits...)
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

// ParseKey parses a key from SegmentKey or MetaKey. It returns ErrBadKey for any other key.
func ParseKey(key string) (SegmentName, error) {
	// Errors can be ignored, because only a well-formed key equals the one that is built from its fields.
	rest := strings.TrimPrefix(key, topicsPrefix)
	next := func(separator string) (field string) {
		field, rest, _ = strings.Cut(rest, separator)
		return field
	}
	number := func(separator string) int64 {
		n, _ := strconv.ParseInt(next(separator), 10, 64)
		return n
	}
	var n SegmentName
	_, _ = hex.AppendDecode(n.Partition.Topic[:0], []byte(next("/")))
	n.Partition.Index = int32(number("/"))
	n.Gen = tiers.HistoryGen(number("/"))
	n.Base = tiers.Offset(number("-"))
	n.Epoch = tiers.LeaderEpoch(number("-"))
	_, _ = hex.AppendDecode(n.ID[:0], []byte(next(".")))
	n.Meta = strings.HasSuffix(key, metaEnding)
	if string(n.appendKey(make([]byte, 0, maxObjectKey))) != key {
		return SegmentName{}, fmt.Errorf("%w: %q is not the key of a segment", ErrBadKey, key)
	}
	return n, nil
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
