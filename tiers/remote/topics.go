package remote

import (
	"fmt"
	"strings"

	"github.com/strandline-io/strandline/tiers"
)

// TopicsPrefix is the key prefix of all segments.
const TopicsPrefix = topicsPrefix

// WALPrefix is the key prefix of the write-ahead log of object-first topics.
const WALPrefix = "wal/"

// ParseTopicPrefix parses the output of TopicPrefix.
func ParseTopicPrefix(key string) (tiers.TopicID, error) {
	name, _ := strings.CutPrefix(key, topicsPrefix)
	name, ok := strings.CutSuffix(name, "/")
	if !ok {
		return tiers.TopicID{}, fmt.Errorf("%w: %q is not the key prefix of a topic", ErrBadKey, key)
	}
	id, err := tiers.ParseTopicID(name)
	if err != nil || id.Hex() != name {
		return tiers.TopicID{}, fmt.Errorf("%w: %q is not the key prefix of a topic", ErrBadKey, key)
	}
	return id, nil
}

// Segment returns a segment with only the fields that the key contains.
func (n SegmentName) Segment() tiers.RemoteSegment {
	return tiers.RemoteSegment{ID: n.ID, Partition: n.Partition, Gen: n.Gen, Base: n.Base, CopierEpoch: n.Epoch}
}
