package testenv

import (
	"sync"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers/partition"
)

// waitTimeout bounds every wait for something that must happen.
const waitTimeout = 30 * time.Second

// Scheduler is a partition.Scheduler that pauses jobs at named points. Other jobs run immediately.
// All methods are safe for concurrent use.
type Scheduler struct {
	mu    sync.Mutex
	gates []*Gate
}

var _ partition.Scheduler = (*Scheduler)(nil)

// NewScheduler returns a scheduler that holds nothing.
func NewScheduler() *Scheduler { return &Scheduler{} }

// Gate holds the jobs at one point.
type Gate struct {
	match   func(partition.Point) bool
	reached chan partition.Point
	open    chan struct{}
	once    sync.Once
}

// Hold pauses jobs at the named point until the gate opens. An empty topic matches all
// partitions.
func (s *Scheduler) Hold(name, topic string) *Gate {
	g := &Gate{
		match: func(p partition.Point) bool {
			return p.Name == name && (topic == "" || p.Partition.Topic == topic)
		},
		reached: make(chan partition.Point, 1024),
		open:    make(chan struct{}),
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gates = append(s.gates, g)
	return g
}

// Wait blocks until a job reaches the gate, and identifies that job.
func (g *Gate) Wait(t testing.TB) partition.Point {
	t.Helper()
	select {
	case p := <-g.reached:
		return p
	case <-time.After(waitTimeout):
		t.Fatal("no job reached the gate")
		return partition.Point{}
	}
}

// Reached returns the number of jobs that have reached the gate and that Wait has not returned.
func (g *Gate) Reached() int { return len(g.reached) }

// opened reports whether Open has been called.
func (g *Gate) opened() bool {
	select {
	case <-g.open:
		return true
	default:
		return false
	}
}

// Open releases waiting and future jobs.
func (g *Gate) Open() { g.once.Do(func() { close(g.open) }) }

// Go implements partition.Scheduler.
func (s *Scheduler) Go(p partition.Point, f func()) {
	g := s.gate(p)
	go func() {
		if g != nil {
			g.reached <- p
			<-g.open
		}
		f()
	}()
}

func (s *Scheduler) gate(p partition.Point) *Gate {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range s.gates {
		if !g.opened() && g.match(p) {
			return g
		}
	}
	return nil
}

// OpenAll opens every gate, so that closing an owner does not block on paused jobs.
func (s *Scheduler) OpenAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range s.gates {
		g.Open()
	}
}
