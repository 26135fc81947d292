// Package txnstate defines the row that the control database keeps for a transactional ID, and the
// transitions between its states. The transitions are pure functions of the row, so any node can
// apply them inside a database transaction. Package transactions does that.
package txnstate

import (
	"math"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Limits of a row.
const (
	MaxID         = 1024   // bytes of a transactional ID
	MaxPartitions = 10_000 // in one transaction
	MaxOffsets    = 10_000 // in one transaction
)

// State is the state of a transactional ID. The values are Kafka's names.
type State string

// The states. A prepared transaction is decided, and its markers are being delivered.
const (
	Empty          State = "Empty"
	Ongoing        State = "Ongoing"
	PrepareCommit  State = "PrepareCommit"
	PrepareAbort   State = "PrepareAbort"
	CompleteCommit State = "CompleteCommit"
	CompleteAbort  State = "CompleteAbort"
)

// Valid reports whether s is one of the states.
func (s State) Valid() bool { return s == Empty || s == Ongoing || s.ended() }

// Prepared reports whether the transaction is decided but not complete.
func (s State) Prepared() bool { return s == PrepareCommit || s == PrepareAbort }

// Active reports whether a transaction has begun and is not complete.
func (s State) Active() bool { return s == Ongoing || s.Prepared() }

// Committed reports whether the decision was to commit.
func (s State) Committed() bool { return s == PrepareCommit || s == CompleteCommit }

func (s State) ended() bool { return s.Prepared() || s == CompleteCommit || s == CompleteAbort }

// Producer is one incarnation of a transactional producer.
type Producer struct {
	ID    int64 `json:"id"`
	Epoch int16 `json:"epoch"`
}

// lastEpoch is the highest epoch that a producer gets. The one above it is reserved for the markers
// that fence it.
const lastEpoch = math.MaxInt16 - 1

// Participant is a partition that a transaction lists.
type Participant struct {
	Topic    tiers.TopicID     `json:"topic"`
	Index    int32             `json:"partition"`
	JoinedIn tiers.LeaderEpoch `json:"leader_epoch"`
	// ObjectFirst does not change while the partition is listed.
	ObjectFirst bool `json:"object_first,omitempty"`
	// JoinedIn, JoinedAt and Before bound the batches, as in partition.Transaction.
	JoinedAt tiers.Offset      `json:"offset,omitempty"`
	Before   tiers.LeaderEpoch `json:"before_epoch,omitempty"`
}

// Bound returns t with the participant's bounds.
func (p Participant) Bound(t partition.Transaction) partition.Transaction {
	t.JoinedIn, t.JoinedAt, t.Before = p.JoinedIn, p.JoinedAt, p.Before
	return t
}

// ID returns the participant's partition.
func (p Participant) ID() tiers.PartitionID { return tiers.PartitionID{Topic: p.Topic, Index: p.Index} }

// Row is the state of a transactional ID. A row without a State does not exist.
type Row struct {
	ID       string   `json:"-"`
	State    State    `json:"state"`
	Producer Producer `json:"producer"`
	// Previous is the producer that may still ask for its successor, because it caused the last
	// change of epoch or was aborted by the coordinator. It is nil once a transaction begins.
	Previous  *Producer `json:"previous,omitempty"`
	TimeoutMs int64     `json:"timeout_ms"`
	UpdatedMs int64     `json:"updated_ms"`
	// Aborts has the end of the last abort marker in each classic partition, as JoinedIn and JoinedAt.
	// It covers only the producer's current epoch, because leaders can tell epochs apart.
	Aborts []Participant `json:"aborts,omitempty"`

	// The fields below describe the current or last transaction.

	Serial     int32         `json:"serial"` // counts transactions, modulo 2^31
	Writer     Producer      `json:"writer"` // differs from Producer if the decision raised the epoch
	StartedMs  int64         `json:"started_ms"`
	Forced     bool          `json:"forced,omitempty"`     // the writer did not ask for the abort
	Partitions []Participant `json:"partitions,omitempty"` // empty unless the state is active
	Offsets    []Offset      `json:"offsets,omitempty"`    // empty unless the state is active
	// OffsetsStored is set once the offsets are committed offsets of their groups. That happens with
	// the decision or, if a participant is object-first, with the WAL entry that holds its marker.
	OffsetsStored bool `json:"offsets_stored,omitempty"`
}

// NewID returns a producer ID that has never been used. A transition calls it at most once, and
// changes nothing if it fails.
type NewID func() (int64, error)

func (r *Row) reject(kind tiers.Kind, format string, args ...any) error {
	return tiers.E(kind, "", "transactional ID "+r.ID, format, args...)
}

// CheckID validates a transactional ID.
func CheckID(id string) error {
	if id == "" || len(id) > MaxID {
		return tiers.E(tiers.InvalidRequest, "", "", "a transactional ID must have 1 to %d bytes, not %d", MaxID, len(id))
	}
	return nil
}

// check returns an error unless p is the current producer.
func (r *Row) check(p Producer) error {
	switch {
	case r.State != "" && p == r.Producer:
		return nil
	case r.State == "" || p.ID != r.Producer.ID && p != r.Writer && !r.wasPrevious(p):
		return r.reject(tiers.InvalidProducerIDMapping,
			"producer %d does not have this ID, which may have expired: restart the producer", p.ID)
	}
	return r.fenced(p)
}

func (r *Row) fenced(p Producer) error {
	return r.reject(tiers.ProducerFenced,
		"epoch %d of producer %d has ended: its transaction timed out or was aborted, or another producer took over",
		p.Epoch, p.ID)
}

func (r *Row) wasPrevious(p Producer) bool { return r.Previous != nil && *r.Previous == p }

func (r *Row) busy() error {
	return r.reject(tiers.ConcurrentTransactions, "the previous transaction is still ending: retry")
}

// advance replaces the producer by its next incarnation.
func (r *Row) advance(previous *Producer, newID NewID) error {
	next := Producer{r.Producer.ID, r.Producer.Epoch + 1}
	if r.State == "" || r.Producer.Epoch >= lastEpoch {
		id, err := newID()
		if err != nil {
			return err
		}
		next = Producer{ID: id}
	}
	r.Producer, r.Previous, r.Aborts = next, previous, nil
	return nil
}

// Init starts a new incarnation of the producer and fences the others. old is the caller's current
// incarnation, if it has one (KIP-360). If the row is prepared afterwards, Init must be repeated
// once the transaction is complete.
func (r *Row) Init(old *Producer, timeout time.Duration, newID NewID) error {
	switch {
	case r.State != "" && old != nil && *old != r.Producer && !r.wasPrevious(*old):
		return r.fenced(*old)
	case r.State.Prepared():
		return nil
	case r.State == Ongoing:
		return r.force(old, newID)
	case old == nil || !r.wasPrevious(*old):
		if err := r.advance(old, newID); err != nil {
			return err
		}
		r.State = Empty
	}
	r.TimeoutMs = timeout.Milliseconds()
	return nil
}

// Join begins a transaction if there is none, and adds the partitions that it does not list.
func (r *Row) Join(p Producer, partitions []Participant, now time.Time) error {
	if err := r.check(p); err != nil {
		return err
	}
	if r.State.Prepared() {
		return r.busy()
	}
	listed := r.Listed()
	partitions = slices.DeleteFunc(slices.Clone(partitions), func(p Participant) bool {
		_, seen := listed[p.ID()]
		listed[p.ID()] = p
		return seen
	})
	if len(listed) > MaxPartitions {
		return r.reject(tiers.InvalidRequest, "a transaction can write to at most %d partitions", MaxPartitions)
	}
	if r.State != Ongoing {
		r.State, r.Writer, r.Previous, r.Forced, r.OffsetsStored = Ongoing, p, nil, false, false
		r.Serial, r.StartedMs = (r.Serial+1)&math.MaxInt32, now.UnixMilli()
	}
	r.Partitions = append(r.Partitions, partitions...)
	return nil
}

// CheckOngoing returns an error unless p has a transaction that is not decided.
func (r *Row) CheckOngoing(p Producer) error {
	switch err := r.check(p); {
	case err != nil:
		return err
	case r.State != Ongoing:
		return r.reject(tiers.InvalidTxnState, "producer %d has no open transaction", p.ID)
	}
	return nil
}

// Listed returns the participants by partition.
func (r *Row) Listed() map[tiers.PartitionID]Participant { return byPartition(r.Partitions) }

func byPartition(ps []Participant) map[tiers.PartitionID]Participant {
	listed := make(map[tiers.PartitionID]Participant, len(ps))
	for _, p := range ps {
		listed[p.ID()] = p
	}
	return listed
}

// Lists reports whether the transaction has a partition of the topic.
func (r *Row) Lists(topic tiers.TopicID) bool {
	return slices.ContainsFunc(r.Partitions, func(p Participant) bool { return p.Topic == topic })
}

func (r *Row) usesWAL() bool {
	return slices.ContainsFunc(r.Partitions, func(p Participant) bool { return p.ObjectFirst })
}

// Logged records that the WAL has the markers of the transaction with the given serial.
func (r *Row) Logged(serial int32) {
	r.OffsetsStored = r.OffsetsStored || r.State == PrepareCommit && r.Serial == serial
}

// In returns the transaction as the leader of a participant knows it.
func (r *Row) In(p Participant) partition.Transaction {
	return p.Bound(partition.Transaction{ProducerID: r.Writer.ID, Epoch: r.Writer.Epoch, Serial: r.Serial})
}

// Marker returns the marker of a prepared transaction for a participant.
func (r *Row) Marker(p Participant) partition.Marker {
	return partition.Marker{Transaction: r.In(p), Commit: r.State.Committed(), Fence: r.Writer != r.Producer}
}

// End decides the transaction of p. With raise, it also starts the producer's next epoch (KIP-890).
// A repeated request changes nothing and succeeds.
func (r *Row) End(p Producer, commit, raise bool, newID NewID) error {
	current := r.State != "" && p == r.Producer
	switch {
	case current && r.State == Ongoing:
		if raise {
			if err := r.advance(&p, newID); err != nil {
				return err
			}
		}
		if r.State = PrepareAbort; commit {
			r.State = PrepareCommit
		}
		return nil
	case current && raise && !commit && !r.State.Prepared():
		// The client cannot know whether its first request began a transaction. The new epoch
		// ensures that the request no longer can.
		if err := r.advance(&p, newID); err != nil {
			return err
		}
		r.State, r.Writer, r.Forced = CompleteAbort, p, false
		return nil
	case r.State.ended() && p == r.Writer && (current || r.wasPrevious(p)):
		if r.Forced && (commit || !raise) { // only with raise does the response carry the new epoch
			return r.fenced(p)
		}
		if commit != r.State.Committed() {
			return r.reject(tiers.InvalidTxnState, "the transaction is already in state %s", r.State)
		}
		return nil
	}
	return r.CheckOngoing(p)
}

// Abort aborts an ongoing transaction without its producer, which can recover with Init.
func (r *Row) Abort(newID NewID) error {
	if r.State != Ongoing {
		return nil
	}
	return r.force(new(r.Producer), newID)
}

func (r *Row) force(previous *Producer, newID NewID) error {
	if err := r.advance(previous, newID); err != nil {
		return err
	}
	r.State, r.Forced = PrepareAbort, true
	return nil
}

// TimedOut reports whether the transaction has been ongoing for longer than its timeout.
func (r *Row) TimedOut(now time.Time) bool {
	return r.State == Ongoing && now.UnixMilli()-r.StartedMs > r.TimeoutMs
}

// Complete records that every participant has the marker of the transaction with the given serial.
func (r *Row) Complete(serial int32) {
	if !r.State.Prepared() || r.Serial != serial {
		return
	}
	committed := r.State.Committed()
	if r.State, r.Partitions, r.Offsets = CompleteAbort, nil, nil; committed {
		r.State = CompleteCommit
	}
}
