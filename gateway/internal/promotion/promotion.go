package promotion

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

const (
	documentKind   = "promotion"
	documentFormat = 1
)

// Record is the stored document.
type Record struct {
	Format int `json:"format"`
	// Generation is that of the claim under which the promotion wrote its snapshot.
	Generation int64 `json:"generation"`
	// Tails has the classic partitions whose uploads had gone beyond the backup.
	Tails []Tail `json:"tails,omitempty"`
	// Erasures has the parts of erase requests whose records can be back, until they are dismissed.
	Erasures []Erasure `json:"erasures,omitempty"`
	// Findings is the part of the report that a repeated promotion can no longer derive.
	Findings json.RawMessage `json:"findings,omitempty"`
}

// Tail is the last upload of a partition to the lost bucket.
type Tail struct {
	Topic tiers.TopicID     `json:"topic_id"`
	Index int32             `json:"partition"`
	Gen   tiers.HistoryGen  `json:"gen"`
	End   tiers.Offset      `json:"end"`
	Epoch tiers.LeaderEpoch `json:"epoch"` // of its last record
	// InSync has the replicas whose disks had every committed record, if the database has survived to show them.
	InSync []tiers.NodeID `json:"in_sync,omitempty"`
}

// Partition returns the partition of t.
func (t Tail) Partition() tiers.PartitionID { return tiers.PartitionID{Topic: t.Topic, Index: t.Index} }

// Erasure is the part of an erase request that had not ended at the backup's round.
type Erasure struct {
	Key string `json:"key"` // of its document
	// Restarted means that the part was still running, so that it removes its records again unless it is abandoned.
	Restarted bool `json:"restarted,omitempty"`
}

func decode(body []byte) (Record, error) {
	const op = "read the record of the last promotion"
	r := Record{Format: documentFormat}
	if len(body) > 0 {
		if err := json.Unmarshal(body, &r); err != nil {
			return r, tiers.E(tiers.CorruptMessage, op, "", "%w", err)
		}
	}
	if r.Format != documentFormat {
		return r, tiers.E(tiers.UnsupportedVersion, op, "", "format %d is unknown: upgrade Strandline", r.Format)
	}
	return r, nil
}

func isRecord(d control.Document) bool { return d.Kind == documentKind }

// Of returns the record of a state. Its Generation is 0 if there is none.
func Of(st control.State) (Record, error) {
	if i := slices.IndexFunc(st.Documents, isRecord); i >= 0 {
		return decode(st.Documents[i].Body)
	}
	return decode(nil)
}

// Read is Of for the documents of a control database.
func Read(ctx context.Context, s control.DocumentStore) (Record, error) {
	d, err := s.Document(ctx, documentKind, "")
	if err != nil {
		return Record{}, err
	}
	return decode(d.Body)
}

// AwaitsNodes reports whether s is the result of a promotion of the given cluster, and no node has used it yet.
func AwaitsNodes(ctx context.Context, s control.Store, cluster string) (bool, error) {
	documents, ok := s.(control.DocumentStore)
	if !ok {
		return false, nil
	}
	r, err := Read(ctx, documents)
	if err != nil || r.Generation == 0 {
		return false, err
	}
	id, err := s.Cluster(ctx)
	if err != nil || id != cluster {
		return false, err
	}
	nodes, err := s.Nodes(ctx)
	return err == nil && len(nodes) == 0, err
}

// AddTo replaces the record of a rebuilt state.
func (r Record) AddTo(st *control.State) error {
	body, err := json.Marshal(r)
	if err != nil {
		return tiers.E(tiers.Other, "record the promotion", "", "%w", err)
	}
	st.DocumentVersion++
	st.Documents = append(slices.DeleteFunc(st.Documents, isRecord),
		control.Document{Kind: documentKind, Version: st.DocumentVersion, Body: body})
	return nil
}

// Dismiss removes the erasures with the given keys.
func Dismiss(ctx context.Context, w control.DocumentWriter, keys []string) error {
	return w.Update(ctx, documentKind, "", func(body []byte) ([]byte, error) {
		r, err := decode(body)
		if err != nil || len(body) == 0 {
			return nil, err
		}
		r.Erasures = slices.DeleteFunc(r.Erasures, func(e Erasure) bool { return slices.Contains(keys, e.Key) })
		return json.Marshal(r)
	})
}
