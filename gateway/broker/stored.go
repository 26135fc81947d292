package broker

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// TopicLag is the upload backlog of a topic.
type TopicLag struct {
	Topic string
	partition.Lag
}

// Lags lists the topics with closed segments that are not in the bucket.
func (b *Broker) Lags() []TopicLag {
	var out []TopicLag
	for _, e := range b.Catalog().entries {
		sum := TopicLag{Topic: e.topic.Name}
		for _, s := range e.slots {
			if owner := s.state.Load().owner; owner != nil {
				sum.add(owner.Lag())
			}
		}
		if sum.Segments > 0 {
			out = append(out, sum)
		}
	}
	return out
}

func (t *TopicLag) add(l partition.Lag) {
	if l.Segments == 0 {
		return
	}
	if t.Segments == 0 || l.Oldest.Before(t.Oldest) {
		t.Oldest = l.Oldest
	}
	t.Bytes += l.Bytes
	t.Segments += l.Segments
}

// Stored holds the bytes in the bucket according to the control database.
type Stored struct {
	Topics  map[tiers.TopicID]int64 // bytes per existing topic
	Deleted int64                   // bytes of deleted topics, pending deletion
	WAL     int64                   // objects that the object-first topics share
	Trash   int64                   // objects without a row, which Broker.Stored does not count
}

// Stored sums the record and metadata objects of all remote segments, including those pending
// deletion.
func (b *Broker) Stored(ctx context.Context) (Stored, error) {
	usage, err := control.SegmentBytes(ctx, b.o.Store)
	if err != nil {
		return Stored{}, err
	}
	out := Stored{Topics: map[tiers.TopicID]int64{}}
	if b.wal != nil {
		_, out.WAL = b.wal.Usage()
	}
	catalog := b.Catalog()
	for id, bytes := range usage {
		if _, known := catalog.TopicByID(id); known {
			out.Topics[id] += bytes
		} else {
			out.Deleted += bytes
		}
	}
	return out, nil
}
