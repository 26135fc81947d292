// Package acceptedloss encodes the document in which a cluster keeps the ranges whose loss was accepted, so that
// replicas which were stopped at the time drop those records too (docs/internals/format/control-plane.md).
package acceptedloss

import (
	"encoding/json"
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// Kind is the kind of the document. Its key is empty.
const Kind = "accepted-losses"

const format = 1

// Document is the content of the document. Its lists have the oldest entry first.
type Document struct {
	Format int    `json:"format"`
	Losses []Loss `json:"losses"`

	Continuations []Continuation `json:"continuations,omitempty"`
	// Resumptions has the offsets at which partitions have resumed after a rebuild that knew of no longer log. They give
	// up no record, but show which offsets a disk that was absent may share with another history.
	Resumptions []Continuation `json:"resumptions,omitempty"`
}

// Loss is a range of offsets that was given up.
type Loss struct {
	Topic     tiers.TopicID     `json:"topic"`
	Partition int32             `json:"partition"`
	Gen       tiers.HistoryGen  `json:"gen"`
	From      tiers.Offset      `json:"from"`
	End       tiers.Offset      `json:"end"`
	Epoch     tiers.LeaderEpoch `json:"leader_epoch"` // of the records
	Accepted  tiers.LeaderEpoch `json:"accepted_in"`
	SetAside  bool              `json:"set_aside,omitempty"` // see partition.AcceptedLoss
}

// Of reports whether l belongs to a history of a partition.
func (l Loss) Of(id tiers.PartitionID, gen tiers.HistoryGen) bool {
	return l.Topic == id.Topic && l.Partition == id.Index && l.Gen == gen
}

// Decode parses the body of the document, which is empty if that does not exist.
func Decode(body []byte) (d Document, _ error) {
	if len(body) == 0 {
		return Document{Format: format}, nil
	}
	if err := json.Unmarshal(body, &d); err != nil {
		return Document{}, tiers.E(tiers.StorageFailed, "", "", "the document %q is corrupt: %w", Kind, err)
	}
	if d.Format != format {
		return Document{}, tiers.E(tiers.UnsupportedVersion, "", "", "the document %q has format %d: upgrade this node",
			Kind, d.Format)
	}
	return d, nil
}

// Add returns body with more losses, and without those that have expired. expired may be nil.
func Add(body []byte, added []Loss, expired func(Loss) bool) ([]byte, error) {
	d, err := Decode(body)
	if err != nil {
		return nil, err
	}
	if expired != nil {
		d.Losses = slices.DeleteFunc(d.Losses, expired)
	}
	for _, l := range added {
		if !slices.Contains(d.Losses, l) {
			d.Losses = append(d.Losses, l)
		}
	}
	return json.Marshal(d)
}
