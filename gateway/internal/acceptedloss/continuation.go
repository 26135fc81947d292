package acceptedloss

import (
	"encoding/json"
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// Continuation is the offset at which an object-first partition continues after its WAL may have lost commits. Any
// later records from before then are given up.
type Continuation struct {
	ID        string            `json:"id"` // leader epochs can repeat after a rollback
	Topic     tiers.TopicID     `json:"topic"`
	Partition int32             `json:"partition"`
	Gen       tiers.HistoryGen  `json:"gen"`
	At        tiers.Offset      `json:"at"`
	Epoch     tiers.LeaderEpoch `json:"recorded_in"`
}

// Of reports whether c belongs to a history of a partition.
func (c Continuation) Of(id tiers.PartitionID, gen tiers.HistoryGen) bool {
	return c.Topic == id.Topic && c.Partition == id.Index && c.Gen == gen
}

// Continuations returns the continuations in the body of the document, oldest first.
func Continuations(body []byte) ([]Continuation, error) {
	d, err := decode(body)
	return d.Continuations, err
}

// Continue returns body with more continuations. Of a partition's continuations in one leader epoch, the highest stays.
func Continue(body []byte, added []Continuation) ([]byte, error) {
	d, err := decode(body)
	if err != nil {
		return nil, err
	}
	for _, c := range added {
		id := tiers.PartitionID{Topic: c.Topic, Index: c.Partition}
		i := slices.IndexFunc(d.Continuations, func(o Continuation) bool { return o.Epoch == c.Epoch && o.Of(id, c.Gen) })
		if i < 0 {
			d.Continuations = append(d.Continuations, c)
		} else if d.Continuations[i].At < c.At {
			d.Continuations[i] = c
		}
	}
	return json.Marshal(d)
}
