package txnstate

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
)

// Store is the optional capability of a control.Store that transactions need. Its rows are not part
// of control.State. The store's SwitchTopic must also apply CheckSwitch.
type Store interface {
	// UpdateTransaction applies edit to the row of id in one database transaction, and returns the
	// result. edit may run more than once. The offsets of a commit are stored with the row.
	UpdateTransaction(ctx context.Context, s control.Session, id string, edit Edit) (Row, error)
	// Transaction returns the row of id.
	Transaction(ctx context.Context, id string) (Row, error)
	// Transactions returns the rows that have at least the given activity, sorted by ID.
	Transactions(ctx context.Context, least Activity) ([]Row, error)
	// ScanTransactions visits the rows whose ID is wanted, in order, until visit fails. It does not load
	// them all at once, and may miss concurrent changes.
	ScanTransactions(ctx context.Context, wanted func(id string) bool, visit func(Row) error) error
	// ExpireTransactions deletes the idle rows that last changed before a time. It returns the
	// number of rows that remain.
	ExpireTransactions(ctx context.Context, s control.Session, before time.Time) (int64, error)
	// DrainTopic sets the time that Tables.DrainsUntil returns. The zero time removes it.
	DrainTopic(ctx context.Context, s control.Session, topic tiers.TopicID, until time.Time) error
}

// RosterKind is the kind of the document that lists the nodes that may have saved a commit decision.
const RosterKind = "transaction-coordinators"

// Edit changes a row.
type Edit func(*Row, Tables) error

// Tables is what an Edit can use besides its row. The results stay valid until the edit is stored.
type Tables interface {
	// Partitions returns the history, leader epochs and seal of those partitions that exist.
	Partitions(ids []tiers.PartitionID) (map[tiers.PartitionID]control.Partition, error)
	// DrainsUntil returns the time before which no transaction may add the topic.
	DrainsUntil(topic tiers.TopicID) (time.Time, error)
	// Offsets returns a group's committed offsets.
	Offsets(group string) ([]control.OffsetCommit, error)
	// CheckSlot fails unless the session holds the coordinator slot of a group or transactional ID.
	CheckSlot(name string) error
	// AppendWAL is control.SealStore.AppendWAL. The edit must not fail afterwards.
	AppendWAL(seq int64, entry []byte) error
}

// Activity lets a store find the few rows that matter without decoding the others.
type Activity int64

// The activities, which are stored.
const (
	Idle        Activity = 0
	InProgress  Activity = 1
	WithOffsets Activity = 2 // in progress, and has offsets
)

// Activity classifies the row.
func (r *Row) Activity() Activity {
	switch {
	case len(r.Offsets) > 0:
		return WithOffsets
	case r.State.Active():
		return InProgress
	}
	return Idle
}

// Decode parses a stored row. A nil body is a row that does not exist.
func Decode(id string, body []byte) (Row, error) {
	r := Row{ID: id}
	if body == nil {
		return r, nil
	}
	err := json.Unmarshal(body, &r)
	if err == nil && !r.State.Valid() {
		err = fmt.Errorf("the state %q is unknown", r.State)
	}
	if err != nil {
		return r, r.reject(tiers.StorageFailed, "the stored row is corrupt: %w", err)
	}
	return r, nil
}

// Update is the result of an Edit.
type Update struct {
	Row     Row
	Body    []byte                 // to store; nil if the row is unchanged
	Offsets []control.OffsetCommit // to store with it
}

// Apply runs edit on a stored row. It is the part of Store.UpdateTransaction that all stores share.
func Apply(id string, body []byte, t Tables, edit Edit, now time.Time) (u Update, err error) {
	if u.Row, err = Decode(id, body); err != nil {
		return u, err
	}
	r, was := &u.Row, u.Row
	if err := edit(r, t); err != nil || r.State == "" {
		return u, err
	}
	if same, err := json.Marshal(r); err != nil || bytes.Equal(same, body) {
		return u, err
	}
	due := r.State.Committed() && was.State.Active() && !was.OffsetsStored && (r.OffsetsStored || !r.usesWAL())
	if due && len(was.Offsets) > 0 {
		r.OffsetsStored = true
		if u.Offsets, err = was.commits(t); err != nil {
			return u, err
		}
	}
	if len(r.Partitions) == 0 && r.Activity() != WithOffsets { // nothing needs to be delivered
		r.Complete(r.Serial)
	}
	r.UpdatedMs = now.UnixMilli()
	u.Body, err = json.Marshal(r)
	return u, err
}

// Admit returns the participants for partitions that a transaction is about to add.
func (r *Row) Admit(t Tables, ids []tiers.PartitionID, now time.Time) ([]Participant, error) {
	rows, err := t.Partitions(ids)
	if err != nil {
		return nil, err
	}
	out, checked, aborts := make([]Participant, len(ids)), map[tiers.TopicID]bool{}, byPartition(r.Aborts)
	for i, id := range ids {
		p, ok := rows[id]
		draining := p.Seal.Phase == seal.Pending
		if !checked[id.Topic] && !r.Lists(id.Topic) {
			until, err := t.DrainsUntil(id.Topic)
			if err != nil {
				return nil, err
			}
			draining = draining || now.Before(until)
		}
		switch checked[id.Topic] = true; {
		case !ok:
			return nil, r.reject(tiers.UnknownTopicOrPartition, "partition %s does not exist", id)
		case draining:
			return nil, r.reject(tiers.ConcurrentTransactions, "the topic is being switched to object-first storage: retry")
		}
		out[i] = Participant{Topic: id.Topic, Index: id.Index, JoinedIn: p.Epoch, ObjectFirst: p.Seal.Sealed()}
		if last := aborts[id]; last.JoinedIn == p.Epoch {
			out[i].JoinedAt = last.JoinedAt
		}
	}
	return out, nil
}

// Delivered is Complete with the ends of the markers in the classic partitions. In the original
// protocol the next transaction has the same epoch, so only the position of an abort marker keeps the
// two apart if a log loses that marker. Positions in past leader epochs are dropped, since JoinedIn
// exceeds them.
func (r *Row) Delivered(t Tables, serial int32, ends []Participant) error {
	if r.State == PrepareAbort && r.Serial == serial && r.Writer == r.Producer {
		fresh := byPartition(ends)
		all := slices.Concat(ends, slices.DeleteFunc(slices.Clone(r.Aborts), func(p Participant) bool {
			_, replaced := fresh[p.ID()]
			return replaced
		}))
		rows, err := t.Partitions(slices.Collect(maps.Keys(byPartition(all))))
		if err != nil {
			return err
		}
		r.Aborts = slices.DeleteFunc(all, func(p Participant) bool {
			row, exists := rows[p.ID()]
			return !exists || row.Epoch > p.JoinedIn
		})
	}
	r.Complete(serial)
	return nil
}

// CheckSwitch rejects a change of a topic that takes a participant of a transaction out of the classic
// phase. Together with Admit, it ensures that no transaction spans a seal. active returns the rows
// that are in progress, and is called only if needed.
func CheckSwitch(before, after control.Topic, active func() ([]Row, error)) error {
	leaving := map[tiers.PartitionID]bool{}
	for i, p := range before.Partitions {
		if p.Seal.Phase == seal.Classic && after.Partitions[i].Seal.Phase != seal.Classic {
			leaving[tiers.PartitionID{Topic: before.ID, Index: p.Index}] = true
		}
	}
	if len(leaving) == 0 {
		return nil
	}
	rows, err := active()
	for _, r := range rows {
		for _, p := range r.Partitions {
			if leaving[p.ID()] {
				return tiers.E(tiers.ConcurrentTransactions, "switch topic", before.Name,
					"the transaction of %q has not ended in partition %d: see `strandline transaction list`", r.ID, p.Index)
			}
		}
	}
	return err
}
