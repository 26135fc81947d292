package groups

import (
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/groups/classic"
	"github.com/strandline-io/strandline/gateway/groups/modern"
)

// machine is a group's state machine: a *classic.Group, or a *modern.Group while that has
// members. The first member to join selects the protocol. The protocol type records which was
// used last.
type machine interface {
	Unsaved() bool
	Saved()
	AtRest() bool
	Wake() time.Time
	Size() int
	Weight() int
	MayForget(topic string) bool
	Expired(now time.Time, keep time.Duration, topic string, at time.Time) bool
}

// once memoizes f by topic, because it is slow for a large group and blocks its loop.
func once(f func(topic string) bool) func(topic string) bool {
	known := map[string]bool{}
	return func(topic string) bool {
		yes, ok := known[topic]
		if !ok {
			yes = f(topic)
			known[topic] = yes
		}
		return yes
	}
}

// The protocols, named as Kafka names the group types.
const (
	TypeClassic  = "classic"
	TypeConsumer = "consumer"
)

// newerProtocol is the protocol type that is stored for a group whose last members used KIP-848.
// Clients see ConsumerProtocol instead.
const newerProtocol = "consumer/KIP-848"

// Summary describes a group in a listing.
type Summary struct {
	Type         string
	State        string // Kafka's name for the state
	Generation   int32  // generation or group epoch; 0 if the group never had members
	ProtocolType string
	Size         int // number of members
}

func summaryOf(m machine) Summary {
	if g, ok := m.(*modern.Group); ok {
		return newSummary(string(g.State()), g.Epoch(), newerProtocol, g.Size())
	}
	g, _ := classicOf(m)
	s := g.Summary()
	return newSummary(s.State.String(), s.Generation, s.ProtocolType, s.Size)
}

func newSummary(state string, generation int32, protocolType string, size int) Summary {
	if protocolType == newerProtocol {
		return Summary{TypeConsumer, state, generation, classic.ConsumerProtocol, size}
	}
	return Summary{TypeClassic, state, generation, protocolType, size}
}

// classicOf returns the classic state machine. For a KIP-848 group it returns an empty one and
// false.
func classicOf(m machine) (*classic.Group, bool) {
	if g, ok := m.(*classic.Group); ok {
		return g, true
	}
	return classic.New("", classic.Limits{}), false
}

// tick processes a state machine's expired deadlines.
func tick(m machine, now time.Time) []classic.Answer {
	switch g := m.(type) {
	case *modern.Group:
		g.Tick(now)
	case *classic.Group:
		return g.Tick(now)
	}
	return nil
}

// rowOf returns the persistent state of a group.
func rowOf(id string, now time.Time, m machine) (row control.Group) {
	switch g := m.(type) {
	case *modern.Group:
		row = control.Group{ID: id, Generation: g.Epoch(), ProtocolType: newerProtocol, Since: now, Size: g.Size()}
		if row.Size > 0 {
			row.Members = g.Record()
		}
	case *classic.Group:
		r := g.Record()
		row = control.Group{ID: id, Generation: r.Generation, ProtocolType: r.ProtocolType, Since: r.Since, Size: r.Size, Members: r.Members}
	}
	return row
}

// machineOf restores a state machine from a row. If the membership is corrupt, it returns an
// empty group and an error.
func (c *Coordinator) machineOf(row control.Group) (machine, error) {
	now := c.o.Node.Now()
	if len(row.Members) > 0 && row.Members[0] == modern.RecordVersion {
		g, err := modern.Restore(now, row.ID, c.o.Limits.modern(), row.Generation, row.Members)
		if err == nil {
			return g, nil
		}
		row.Size, row.Members = 0, nil
		empty, _ := c.machineOf(row)
		return empty, err
	}
	r := classic.Record{Generation: row.Generation, ProtocolType: row.ProtocolType, Since: row.Since, Size: row.Size, Members: row.Members}
	return classic.Restore(now, row.ID, c.o.Limits.classic(), r)
}
