package opentxn

import (
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
)

// State is the producer state at an offset of the surviving history. It has no outcome whose marker is discarded.
type State struct {
	*local.Producers
	// Partial means that it lacks the transactions that began in a hole or in unreadable records. Damage is the last
	// error of the latter.
	Partial    bool
	Damage     error
	damagedEnd tiers.Offset
	// Aborted has the transactions whose abort markers were added.
	Aborted []local.AbortedTxn

	// openUntil has the transactions whose commits are discarded. The marker that has replaced one is no earlier.
	openUntil map[transaction]tiers.Offset
	decoder   *batch.Decoder
}

type transaction struct {
	producer int64
	first    tiers.Offset
}

// Add applies the next batch.
func (s *State) Add(h batch.Header, b []byte) (err error) {
	if h.IsGap() {
		s.pass(h.Next())
		return nil
	}
	if s.decoder == nil {
		s.decoder = batch.NewDecoder(0)
	}
	s.Aborted, err = s.Replay(s.decoder, h, b, s.Aborted)
	return err
}

// Unknown returns the transactions without an outcome that may end below an offset.
func (s *State) Unknown(end tiers.Offset) []local.ProducerState {
	return slices.DeleteFunc(s.Undecided(), func(p local.ProducerState) bool {
		return s.openUntil[transaction{p.ID, p.OpenFrom}] >= end
	})
}

// AbortedBy returns the transactions that count as aborted if the offsets up to end are lost: those whose outcome is
// unknown, and those that were aborted there, because the segments with their first records may not show that.
func (s *State) AbortedBy(end tiers.Offset) []local.ProducerState {
	aborted := s.Unknown(end)
	for _, o := range s.Outcomes() {
		if !o.Commit && o.Marker < end {
			p, _ := s.State(o.ProducerID)
			aborted = append(aborted, p)
		}
	}
	return aborted
}

// Skip applies the loss of the offsets up to end. Only the transactions that are known to end later stay open.
func (s *State) Skip(end tiers.Offset) {
	for _, p := range s.Unknown(end) {
		s.close(p.ID, end)
	}
	s.pass(end)
}

// pass is Skip for offsets whose aborts are known by other means, so that an undecided transaction may continue. It
// forgets the idle producers, whose last sequence numbers may have been there.
func (s *State) pass(end tiers.Offset) {
	for _, o := range s.Outcomes() {
		if o.Marker < end {
			s.close(o.ProducerID, end)
		}
	}
	open := load(nil)
	open.AddOpen(s.Producers)
	s.Producers = open
}

func (s *State) close(producer int64, before tiers.Offset) {
	p, _ := s.State(producer)
	s.End(p.Orphan(), before-1, p.LastTimestamp, time.Time{})
}

// undecide removes the selected outcomes.
func (s *State) undecide(selected func(local.Outcome) bool) {
	s.Undecide(slices.DeleteFunc(s.Outcomes(), func(o local.Outcome) bool { return !selected(o) }))
}

// load returns the state in a snapshot, or an empty one if that is corrupt.
func load(snapshot []byte) *local.Producers {
	p, err := local.LoadProducers("", snapshot, time.Time{})
	if err != nil {
		return load(nil)
	}
	return p
}
