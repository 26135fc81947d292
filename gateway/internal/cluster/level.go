package cluster

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/google/uuid"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// A process announces the highest format level that it supports as a suffix of its ID. A field of
// its own would not last, because release 0.2.0 drops unknown fields whenever it renews a lease. That
// release preserves the IDs of other processes and replaces the ID of its own node, so a node that
// returns to it loses the suffix in the write that registers it.
//
// Registering and raising State.Format are both swaps of the cluster record. An old process thus
// either registers first and holds the level back, or reads the new format and does not start.
const levelSuffix = "/level-"

func newProcessID() string { return fmt.Sprint(uuid.NewString(), skipMark, levelSuffix, format.Newest) }

// Supports returns the highest format level that the node's last process supports.
func (n Node) Supports() format.Level {
	_, suffix, _ := strings.Cut(n.Process, levelSuffix)
	level, err := strconv.Atoi(suffix)
	if err != nil {
		return format.Base
	}
	return max(format.Base, format.Level(level))
}

// checkLevel returns an error that names the nodes that hold a level back, whether online or not.
func (s *State) checkLevel(to format.Level) error {
	var old []string
	for _, n := range s.Nodes {
		if n.Supports() < to {
			old = append(old, fmt.Sprintf("node %d (%s, supports level %d)", n.ID, n.Status, n.Supports()))
		}
	}
	if len(old) == 0 || s.Format >= to {
		return nil
	}
	return tiers.E(tiers.Conflict, fmt.Sprint("raise format level to ", to), "",
		"%w by %s: start every node with this release, or remove a retired node with `strandline cluster remove`",
		format.ErrHeldBack, strings.Join(old, ", "))
}

func (s *State) raiseLevel(to format.Level) error {
	err := s.checkLevel(to)
	if err == nil {
		s.Format = max(s.Format, to)
	}
	return err
}

// recordMark is the format.Voter in the cluster record.
type recordMark struct{ m *Member }

func (r recordMark) FormatLevel(context.Context) (format.Level, error) {
	return r.m.State().Format, nil
}

func (r recordMark) CheckFormatLevel(to format.Level) error { return r.m.State().checkLevel(to) }

func (r recordMark) RaiseFormatLevel(ctx context.Context, to format.Level) error {
	_, err := r.m.update(ctx, func(s *State) error { return s.raiseLevel(to) })
	return err
}

// Format returns the gate of the cluster's format level.
func (m *Member) Format() *format.Gate { return m.format }

// openFormatGate adopts the cluster's level, and from then on completes the raises that other nodes
// begin. A raise therefore finishes even if the node that began it never returns.
func (m *Member) openFormatGate(ctx context.Context) error {
	m.format = control.NewFormatGate(recordMark{m}, m.o.Bucket, m.o.Store, m.State().Claim.Generation)
	m.format.Log = m.o.Log
	adopt := m.format.Resume
	if m.o.Unchecked {
		adopt = m.format.Recall
	}
	if err := adopt(ctx); err != nil {
		return err
	}
	if s := m.State(); s.record.Rev == 0 && s.SnapshotsDone == 0 && s.Claim.Replaces == "" {
		if err := m.format.Initialize(ctx, m.o.FirstLevel); err != nil {
			return err
		}
	}
	m.loop("raise format level", m.Changed, func(ctx context.Context) error {
		return m.format.Require(ctx, m.State().Format)
	})
	return nil
}

// inheritLevel gives an empty database the format level of the claim on b, so that it has the tables
// of that level before it is loaded.
func inheritLevel(ctx context.Context, store Store, b remote.Bucket) error {
	held, _, err := control.ReadClaim(ctx, b)
	level := format.Level(held.FormatLevel)
	if err != nil || level <= format.Base {
		return err
	}
	if _, err := update(ctx, store, func(s *State) error { return s.raiseLevel(level) }); err != nil {
		return err
	}
	if stored, ok := store.(format.Mark); ok {
		return stored.RaiseFormatLevel(ctx, level)
	}
	return nil
}
