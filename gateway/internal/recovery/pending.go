package recovery

import (
	"context"
	"encoding/json"
	"math"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// pendingKind is the kind of the document of a Pending. docs/internals/format/control-plane.md has the format.
const pendingKind = "recovery"

// Pending is what the nodes of a cluster must still do after a recovery. While it is stored, each node that starts
// checks every partition, as after a take-over.
type Pending struct {
	// TakeOver is the stale.Location of an outdated bucket, which the next node to start takes over.
	TakeOver string `json:"take_over,omitempty"`
	// Rebuilt means that the database is new, and that any disk may be lost too. An empty one is then no further loss.
	Rebuilt bool `json:"rebuilt,omitempty"`
	// Awaited has the nodes of a database that was kept, until they have started. The same holds for their disks.
	Awaited []tiers.NodeID `json:"awaited,omitempty"`
}

// ReadPending returns nil unless a recovery is unfinished.
func ReadPending(ctx context.Context, s control.Store) (*Pending, error) {
	documents, ok := s.(control.DocumentStore)
	if !ok {
		return nil, nil
	}
	d, err := documents.Document(ctx, pendingKind, "")
	if err != nil || d.Version == 0 {
		return nil, err
	}
	p := new(Pending)
	_ = json.Unmarshal(d.Body, p) // an unreadable one still requests the check
	return p, nil
}

// Store records p while no node is running.
func (p Pending) Store(ctx context.Context, s control.Store) error {
	session, err := s.OpenSession(ctx, math.MaxInt32) // a real node's session would begin new leader epochs
	if err != nil {
		return err
	}
	return editPending(ctx, s, session, func([]byte) ([]byte, error) { return json.Marshal(p) })
}

// AwaitedNodes returns the nodes that have yet to start. p may be nil.
func (p *Pending) AwaitedNodes() []tiers.NodeID {
	if p == nil {
		return nil
	}
	return p.Awaited
}

// Joined records that a node has started, and whether it has made the bucket current again. A later loss of its disk
// or a later rollback is then treated as usual.
func Joined(ctx context.Context, s control.Store, session control.Session, tookOver bool) error {
	return editPending(ctx, s, session, func(stored []byte) ([]byte, error) {
		if stored == nil {
			return nil, nil
		}
		var p Pending
		_ = json.Unmarshal(stored, &p) // as in ReadPending
		p.Awaited = slices.DeleteFunc(p.Awaited, func(id tiers.NodeID) bool { return id == session.Node })
		if tookOver {
			p.TakeOver = ""
		}
		return json.Marshal(p)
	})
}

// EndPending records that every partition has been checked.
func EndPending(ctx context.Context, s control.Store, session control.Session) error {
	return editPending(ctx, s, session, func([]byte) ([]byte, error) { return nil, nil })
}

func editPending(ctx context.Context, s control.Store, ses control.Session, edit func([]byte) ([]byte, error)) error {
	documents, ok := s.(control.DocumentStore)
	if !ok {
		return tiers.E(tiers.InvalidConfig, opRecover, "", "the control database store does not support documents")
	}
	return control.DocumentWriter{Store: documents, Session: ses}.Update(ctx, pendingKind, "", edit)
}
