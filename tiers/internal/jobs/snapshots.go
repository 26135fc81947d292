package jobs

import (
	"context"
	"sync"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// Ticket stands for the changes that were committed before it was issued. Later tickets are higher,
// and none is 0.
type Ticket uint64

// Snapshots lets the partitions of a node share metadata snapshots. A snapshot holds the state of the
// whole cluster, so one that begins after a ticket was issued covers that ticket, whichever partition
// asked for it. The zero value is ready to use, and its methods are safe for concurrent use.
type Snapshots struct {
	mu       sync.Mutex
	issued   Ticket
	covered  Ticket // the bucket has the changes of this ticket and all lower ones
	marks    map[tiers.TopicID]Ticket
	writing  *snapshot
	written  chan struct{} // closed when covered rises; nil if nobody lingers
	lingered time.Time     // when Linger was last called
}

// snapshot is one attempt to write a snapshot.
type snapshot struct {
	covers Ticket
	done   chan struct{}
	err    error // set before done is closed; nil if the writer was cancelled
}

// Ticket returns a ticket for the changes that are committed now.
func (s *Snapshots) Ticket() Ticket {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.issued++
	return s.issued
}

// MarkTicket returns a ticket for a change that a topic has had, and that it can have only once.
func (s *Snapshots) MarkTicket(topic tiers.TopicID) Ticket {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.marks == nil {
		s.marks = map[tiers.TopicID]Ticket{}
	}
	if s.marks[topic] == 0 {
		s.issued++
		s.marks[topic] = s.issued
	}
	return s.marks[topic]
}

// IssuedMark returns the ticket that MarkTicket has issued for a topic, or 0, which is always covered.
func (s *Snapshots) IssuedMark(topic tiers.TopicID) Ticket {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.marks[topic]
}

// Cover returns once a snapshot covers t. It calls write, unless another caller's snapshot does. The
// callers that wait for one snapshot also share its failure.
func (s *Snapshots) Cover(ctx context.Context, t Ticket, write func(context.Context) error) error {
	for {
		s.mu.Lock()
		current := s.writing
		switch {
		case s.covered >= t:
			s.mu.Unlock()
			return nil
		case current == nil:
			current = &snapshot{covers: s.issued, done: make(chan struct{})}
			s.writing = current
			s.mu.Unlock()
			err := write(ctx)
			s.finish(current, err, ctx.Err() != nil)
			return err
		}
		s.mu.Unlock()
		select {
		case <-current.done:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if current.err != nil && current.covers >= t {
			return current.err
		}
	}
}

func (s *Snapshots) finish(attempt *snapshot, err error, cancelled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err == nil:
		s.covered = attempt.covers
		if s.written != nil {
			close(s.written)
			s.written = nil
		}
	case !cancelled:
		attempt.err = err
	}
	s.writing = nil
	close(attempt.done)
}

// lingerPeriods limits Linger to this many quiet periods.
const lingerPeriods = 20

// Linger gives other partitions time to join the snapshot for t. It returns once t is covered, nobody
// has begun to linger for the quiet period, or ctx ends.
func (s *Snapshots) Linger(ctx context.Context, t Ticket, quiet time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lingered = time.Now()
	for latest := s.lingered.Add(lingerPeriods * quiet); s.covered < t && ctx.Err() == nil; {
		wait := min(time.Until(s.lingered.Add(quiet)), time.Until(latest))
		if wait <= 0 {
			return
		}
		if s.written == nil {
			s.written = make(chan struct{})
		}
		written := s.written
		s.mu.Unlock()
		select {
		case <-written:
		case <-time.After(wait):
		case <-ctx.Done():
		}
		s.mu.Lock()
	}
}
