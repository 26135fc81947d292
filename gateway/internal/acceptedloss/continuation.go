package acceptedloss

import (
	"encoding/json"

	"github.com/google/uuid"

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

// History identifies a history of a partition.
type History struct {
	ID  tiers.PartitionID
	Gen tiers.HistoryGen
}

// History returns the one to which c belongs.
func (c Continuation) History() History {
	return History{tiers.PartitionID{Topic: c.Topic, Index: c.Partition}, c.Gen}
}

// ByHistory groups entries, and keeps their order.
func ByHistory(all []Continuation) map[History][]Continuation {
	groups := map[History][]Continuation{}
	for _, c := range all {
		groups[c.History()] = append(groups[c.History()], c)
	}
	return groups
}

// NewContinuation returns an entry with a new ID.
func NewContinuation(
	id tiers.PartitionID, gen tiers.HistoryGen, epoch tiers.LeaderEpoch, at tiers.Offset,
) Continuation {
	return Continuation{ID: uuid.NewString(), Topic: id.Topic, Partition: id.Index, Gen: gen, At: at, Epoch: epoch}
}

// maxResumptions keeps those of three rebuilds of the largest cluster, in a quarter of the document's limit.
const maxResumptions = 30_000

// Continue returns body with more continuations and resumptions.
func Continue(body []byte, continuations, resumptions []Continuation) ([]byte, error) {
	d, err := Decode(body)
	if err != nil {
		return nil, err
	}
	d.Continuations, d.Resumptions = merge(d.Continuations, continuations), merge(d.Resumptions, resumptions)
	d.Resumptions = d.Resumptions[max(len(d.Resumptions)-maxResumptions, 0):]
	return json.Marshal(d)
}

// merge appends entries to a list. Of a partition's entries in one leader epoch, the highest stays.
func merge(all, added []Continuation) []Continuation {
	type key struct {
		History
		epoch tiers.LeaderEpoch
	}
	index := make(map[key]int, len(all))
	for i, c := range all {
		index[key{c.History(), c.Epoch}] = i
	}
	for _, c := range added {
		k := key{c.History(), c.Epoch}
		if i, found := index[k]; !found {
			index[k], all = len(all), append(all, c)
		} else if all[i].At < c.At {
			all[i] = c
		}
	}
	return all
}
