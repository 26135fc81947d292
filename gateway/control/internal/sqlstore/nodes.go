package sqlstore

import (
	"context"
	"encoding/json"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// readNodes returns all nodes sorted by ID.
func readNodes(tx txn) (out []control.NodeInfo, err error) {
	err = tx.Query("SELECT node, epoch, info FROM nodes ORDER BY node", nil, func(row Row) error {
		var n control.NodeInfo
		if b := row.Bytes(2); len(b) > 0 {
			if err := json.Unmarshal(b, &n); err != nil {
				return corruptRow("nodes", err)
			}
		}
		n.ID, n.Epoch = tiers.NodeID(row.Int(0)), row.Int(1)
		out = append(out, n)
		return nil
	})
	return out, err
}

// nodeEpochs returns the epoch of each node's last session.
func nodeEpochs(tx txn) (map[tiers.NodeID]int64, error) {
	nodes, err := readNodes(tx)
	out := make(map[tiers.NodeID]int64, len(nodes))
	for _, n := range nodes {
		out[n.ID] = n.Epoch
	}
	return out, err
}

func checkReplicas(tx txn, place string, n int, replicas [][]tiers.NodeID) error {
	if replicas == nil {
		return nil
	}
	epochs, err := nodeEpochs(tx)
	if err != nil {
		return err
	}
	return control.CheckReplicas(place, n, replicas, func(id tiers.NodeID) bool { return epochs[id] > 0 })
}

// publishLeaderEpochs records a change for each topic in which node leads a replicated partition,
// so that the followers learn the new leader epoch.
func publishLeaderEpochs(tx txn, node tiers.NodeID) error {
	var ids []tiers.TopicID
	err := tx.Query("SELECT DISTINCT topic FROM partitions WHERE leader = $1 AND length(replicas) > 2 ORDER BY topic", []any{int64(node)}, func(row Row) error {
		ids = append(ids, topicID(row, 0))
		return nil
	})
	if err != nil {
		return err
	}
	for _, id := range ids {
		var t control.Topic
		if t, err = readTopic(tx, "open session", id); err == nil {
			err = reviseTopic(tx, t)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Announce stores a node's advertised addresses.
func (s *Store) Announce(ctx context.Context, ses control.Session, n control.NodeInfo) error {
	const op = "register node"
	return s.write(ctx, op, func(tx txn) error {
		if err := checkSession(tx, op, ses); err != nil {
			return err
		}
		n.ID, n.Epoch = ses.Node, ses.Epoch
		info, err := json.Marshal(n)
		if err != nil {
			return err
		}
		return tx.Exec("UPDATE nodes SET info = $1 WHERE node = $2", info, int64(ses.Node))
	})
}

// Nodes returns all nodes sorted by ID.
func (s *Store) Nodes(ctx context.Context) (out []control.NodeInfo, err error) {
	err = s.read(ctx, "list nodes", func(tx txn) (err error) {
		out, err = readNodes(tx)
		return err
	})
	return out, err
}
