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

// maxResumptions keeps those of three rebuilds of the largest cluster, in a quarter of the document's limit.
const maxResumptions = 30_000

// Resumptions returns the offsets at which partitions have resumed after a rebuild in which no disk was beyond the WAL.
// They give up no record, but show which offsets a disk that was absent may share with another history.
func Resumptions(body []byte) ([]Continuation, error) {
	d, err := decode(body)
	return d.Resumptions, err
}

// Continue returns body with more continuations and resumptions.
func Continue(body []byte, continuations, resumptions []Continuation) ([]byte, error) {
	d, err := decode(body)
	if err != nil {
		return nil, err
	}
	d.Continuations, d.Resumptions = merge(d.Continuations, continuations), merge(d.Resumptions, resumptions)
	d.Resumptions = d.Resumptions[max(len(d.Resumptions)-maxResumptions, 0):]
	return json.Marshal(d)
}

// merge appends entries to a list. Of a partition's entries in one leader epoch, the highest stays.
func merge(all, added []Continuation) []Continuation {
	for _, c := range added {
		id := tiers.PartitionID{Topic: c.Topic, Index: c.Partition}
		i := slices.IndexFunc(all, func(o Continuation) bool { return o.Epoch == c.Epoch && o.Of(id, c.Gen) })
		if i < 0 {
			all = append(all, c)
		} else if all[i].At < c.At {
			all[i] = c
		}
	}
	return all
}
