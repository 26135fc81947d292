package cluster

// An operator can end the wait for the nodes to which partitions may have moved. Their logs must then stay out of the
// cluster, also if a later recovery makes the partitions wait again: the cluster has gone on without those records, and
// no erase request has reached them. The decision is a document, so that the bucket and its backups have it (N14).

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

// givenUpKind is the kind of the document of a givenUp. docs/internals/format/control-plane.md has the format.
const givenUpKind = "given-up-moves"

// givenUp has the last time at which an awaited node was removed, or a partition was elected without it.
type givenUp map[string]time.Time

// everyKey takes the place of the keys of a document that was unreadable.
const everyKey = "*"

func nodeKey(id tiers.NodeID) string { return fmt.Sprint("node-", id) }

func partitionKey(id tiers.PartitionID, node tiers.NodeID) string {
	return fmt.Sprint(id.Topic.Hex(), "-", id.Index, "-", nodeKey(node))
}

// decodeGivenUp assumes that an unreadable document has given up every log so far, since that only sets them aside.
func decodeGivenUp(body []byte, now time.Time) givenUp {
	g := givenUp{}
	if len(body) > 0 && (json.Unmarshal(body, &g) != nil || g == nil) {
		return givenUp{everyKey: now}
	}
	return g
}

// covers reports whether a log that a node has created at a time was given up. A decision takes effect with the
// partition's next leader, so those after leaderless, which may be zero, do not count yet.
func (g givenUp) covers(node tiers.NodeID, id tiers.PartitionID, created, leaderless time.Time) bool {
	inEffect := func(at time.Time) bool { return created.Before(at) && (leaderless.IsZero() || at.Before(leaderless)) }
	return created.Before(g[everyKey]) || inEffect(g[nodeKey(node)]) || inEffect(g[partitionKey(id, node)])
}

// leaderlessSince returns a time after which p has had no leader, or zero if there is none or it is unknown.
func (s *State) leaderlessSince(p control.Partition) time.Time {
	switch {
	case !p.Placement.Rebuilt:
		return time.Time{}
	case len(s.Claim.Follows) > 0:
		return s.Claim.Since
	}
	return s.AwaitedSince
}

func (m *Member) readGivenUp(ctx context.Context) (givenUp, error) {
	documents, ok := m.o.Store.(control.DocumentStore)
	if !ok {
		return nil, nil
	}
	d, err := documents.Document(ctx, givenUpKind, "")
	return decodeGivenUp(d.Body, m.State().record.Now), err
}

// giveUp must precede the removal or the elections that its keys name. Both need a context from outlastCaller.
func (m *Member) giveUp(ctx context.Context, keys ...string) error {
	documents, ok := m.o.Store.(control.DocumentStore)
	if !ok || len(keys) == 0 {
		return nil
	}
	now, writer := m.State().record.Now, control.DocumentWriter{Store: documents, Session: m.session}
	err := writer.Update(ctx, givenUpKind, "", func(stored []byte) ([]byte, error) {
		g := decodeGivenUp(stored, now)
		for _, key := range keys {
			g[key] = now
		}
		return json.Marshal(g)
	})
	if err != nil {
		return err
	}
	requested, err := m.update(ctx, func(s *State) error { s.SnapshotsWanted++; return nil })
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, atMostHalf(ctx, AnswerWait))
	defer cancel()
	stored := func(s *State) bool { return s.SnapshotsDone >= requested.SnapshotsWanted }
	// An outage of the bucket must not keep a partition without a leader.
	_ = m.await(ctx, func(s *State) bool { return stored(s) || s.JournalError != "" })
	if !stored(m.State()) {
		m.o.Log.Warn("failed to record in the bucket which logs were given up; the next snapshot will")
	}
	return nil
}

// outlastCaller returns a context that has the deadline of ctx, but ends only some time after its cancellation. A
// caller that leaves during giveUp would otherwise store the decision without the change that it belongs to.
func outlastCaller(ctx context.Context) (out context.Context, _ context.CancelFunc) {
	var cancel context.CancelFunc
	if deadline, ok := ctx.Deadline(); ok {
		out, cancel = context.WithDeadline(context.WithoutCancel(ctx), deadline)
	} else {
		out, cancel = context.WithCancel(context.WithoutCancel(ctx))
	}
	stop := context.AfterFunc(ctx, func() {
		pause.For(out, 2*AnswerWait)
		cancel()
	})
	return out, func() { stop(); cancel() }
}

// giveUpHolders calls giveUp for the elections that can be held although there are PossibleHolders. It returns their
// errors.
func (m *Member) giveUpHolders(
	ctx context.Context, rows map[tiers.PartitionID]control.Partition, rules map[tiers.PartitionID]Rule,
) map[tiers.PartitionID]error {
	s, errs := m.State(), map[tiers.PartitionID]error{}
	if len(s.PossibleHolders()) == 0 {
		return nil
	}
	var keys []string
	for id, p := range rows {
		if _, err := rules[id](s, p); err == nil && p.Placement.Rebuilt {
			errs[id] = nil
			for _, node := range s.PossibleHolders() {
				keys = append(keys, partitionKey(id, node))
			}
		}
	}
	err := m.giveUp(ctx, keys...)
	if err == nil {
		return nil
	}
	for id := range errs {
		errs[id] = err
	}
	return errs
}
