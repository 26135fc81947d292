package sqlstore

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// readTopics returns all topics sorted by ID or, if id is not nil, only that topic.
func readTopics(tx txn, id *tiers.TopicID) ([]control.Topic, error) {
	filter, args := func(string) string { return "" }, []any(nil)
	if id != nil {
		filter, args = func(col string) string { return " WHERE " + col + " = $1" }, []any{id[:]}
	}
	var out []control.Topic
	at := map[tiers.TopicID]int{}
	err := tx.Query("SELECT id, name, rev, created_at FROM topics"+filter("id")+" ORDER BY id", args, func(row Row) error {
		t := control.Topic{ID: topicID(row, 0), Name: row.Text(1), Rev: control.Rev(row.Int(2)), CreatedAt: instant(row, 3), Configs: map[string]string{}}
		at[t.ID] = len(out)
		out = append(out, t)
		return nil
	})
	if err != nil {
		return nil, err
	}
	err = tx.Query("SELECT topic, key, value FROM configs"+filter("topic"), args, func(row Row) error {
		i, ok := at[topicID(row, 0)]
		if !ok {
			return errors.New("a row in the configs table references a missing topic")
		}
		out[i].Configs[row.Text(1)] = row.Text(2)
		return nil
	})
	if err != nil {
		return nil, err
	}
	err = tx.Query("SELECT topic, idx, gen, leader, epoch, log_start, first_epoch, replicas, in_sync, seal, placement FROM partitions"+filter("topic")+" ORDER BY topic, idx", args, func(row Row) error {
		i, ok := at[topicID(row, 0)]
		if !ok {
			return errors.New("a row in the partitions table references a missing topic")
		}
		p := control.Partition{
			Index: int32(row.Int(1)), Gen: tiers.HistoryGen(row.Int(2)), Leader: tiers.NodeID(row.Int(3)),
			Epoch: tiers.LeaderEpoch(row.Int(4)), LogStart: tiers.Offset(row.Int(5)), FirstEpoch: tiers.LeaderEpoch(row.Int(6)),
		}
		var rerr, serr error
		p.Replicas, rerr = decodeNodes(row.Bytes(7))
		p.InSync, serr = decodeNodes(row.Bytes(8))
		r, placement := reader{b: row.Bytes(9)}, reader{b: row.Bytes(10)}
		p.Seal, p.Placement = r.seal(), placement.placement()
		if err := errors.Join(rerr, serr, r.end(), placement.end()); err != nil {
			return corruptRow("partitions", err)
		}
		out[i].Partitions = append(out[i].Partitions, p)
		return nil
	})
	return out, err
}

func readTopic(tx txn, op string, id tiers.TopicID) (control.Topic, error) {
	ts, err := readTopics(tx, &id)
	if err != nil {
		return control.Topic{}, err
	}
	if len(ts) == 0 {
		return control.Topic{}, tiers.E(tiers.UnknownTopicID, op, id.String(), "there is no such topic")
	}
	return ts[0], nil
}

// insertTopic inserts a new topic with its configs and partitions.
func insertTopic(tx txn, t control.Topic) error {
	err := tx.Exec("INSERT INTO topics (id, name, clash, rev, created_at) VALUES ($1, $2, $3, $4, $5)",
		t.ID[:], t.Name, control.ClashKey(t.Name), int64(t.Rev), t.CreatedAt.UnixMilli())
	if err != nil {
		return err
	}
	if err := insertConfigs(tx, t); err != nil {
		return err
	}
	return insertPartitions(tx, t.ID, t.Partitions)
}

func insertConfigs(tx txn, t control.Topic) error {
	for k, v := range t.Configs {
		if err := tx.Exec("INSERT INTO configs (topic, key, value) VALUES ($1, $2, $3)", t.ID[:], k, v); err != nil {
			return err
		}
	}
	return nil
}

func insertPartitions(tx txn, id tiers.TopicID, ps []control.Partition) error {
	for _, p := range ps {
		err := tx.Exec("INSERT INTO partitions (topic, idx, gen, leader, epoch, log_start, first_epoch, replicas, in_sync, seal, placement) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)",
			id[:], int64(p.Index), int64(p.Gen), int64(p.Leader), int64(p.Epoch), int64(p.LogStart), int64(p.FirstEpoch), encodeNodes(p.Replicas), encodeNodes(p.InSync), encodeSeal(p.Seal), encodePlacement(p.Placement))
		if err != nil {
			return err
		}
	}
	return nil
}

// nextEpoch returns the initial leader epoch of new partitions.
func nextEpoch(tx txn) (tiers.LeaderEpoch, error) {
	n, err := metaOrZero(tx, keyEpoch)
	return tiers.LeaderEpoch(n), err
}

// raiseEpoch raises the initial leader epoch of new partitions to at least e.
func raiseEpoch(tx txn, e tiers.LeaderEpoch) error { return raiseMeta(tx, keyEpoch, int64(e)) }

// CreateTopic adds a topic.
func (s *Store) CreateTopic(ctx context.Context, ses control.Session, n control.NewTopic) (control.Topic, error) {
	const op = "create topic"
	var out control.Topic
	err := s.write(ctx, op, func(tx txn) (err error) {
		if err = checkSession(tx, op, ses); err != nil {
			return err
		}
		if err = n.Check(); err != nil {
			return err
		}
		var other string
		clash, err := tx.one("SELECT name FROM topics WHERE clash = $1", []any{control.ClashKey(n.Name)}, func(row Row) error {
			other = row.Text(0)
			return nil
		})
		if err != nil {
			return err
		}
		if clash {
			return control.Clash(n.Name, other)
		}
		id, err := s.newID(tx, n.ID)
		if err != nil {
			return err
		}
		out = control.Topic{ID: id, Name: n.Name, Configs: n.Configs, CreatedAt: control.Instant(s.o.Now())}.Clone()
		if err := checkReplicas(tx, n.Name, int(n.Partitions), n.Replicas); err != nil {
			return err
		}
		epoch, err := nextEpoch(tx)
		if err != nil {
			return err
		}
		out.Grow(control.NewPartitions(ses.Node, epoch, 0, n.Partitions, n.Replicas))
		if out.Rev, err = nextRev(tx); err != nil {
			return err
		}
		if err := insertTopic(tx, out); err != nil {
			return err
		}
		return recordTopic(tx, out, false)
	})
	if err != nil {
		return control.Topic{}, err
	}
	return out, nil
}

// newID returns an unused topic ID: want, or a random one if want is zero.
func (s *Store) newID(tx txn, want tiers.TopicID) (tiers.TopicID, error) {
	id := want
	for {
		var err error
		if want.IsZero() {
			if id, err = control.RandomID(s.o.Rand); err != nil {
				return id, err
			}
		}
		used, err := tx.exists("SELECT 1 WHERE EXISTS (SELECT 1 FROM topics WHERE id = $1) OR EXISTS (SELECT 1 FROM segments WHERE topic = $1)", id[:])
		if err != nil {
			return id, err
		}
		if !used {
			return id, nil
		}
		if !want.IsZero() {
			return id, tiers.E(tiers.Conflict, "create topic", "", "topic id %s is in use", id)
		}
	}
}

// updateTopic reads a topic and calls f, which updates both t and the stored rows. If f reports a
// change, the topic gets a new revision.
func (s *Store) updateTopic(ctx context.Context, op string, ses control.Session, id tiers.TopicID, f func(tx txn, t *control.Topic) (bool, error)) (control.Topic, error) {
	var t control.Topic
	err := s.write(ctx, op, func(tx txn) (err error) {
		if err = checkSession(tx, op, ses); err != nil {
			return err
		}
		if t, err = readTopic(tx, op, id); err != nil {
			return err
		}
		if err := control.CheckAsOf(op, ses, t); err != nil {
			return err
		}
		change, err := f(tx, &t)
		if err != nil || !change {
			return err
		}
		if t.Rev, err = nextRev(tx); err != nil {
			return err
		}
		return storeRevision(tx, t)
	})
	if err != nil {
		return control.Topic{}, err
	}
	return t, nil
}

// AddPartitions increases a topic's partition count to n.
func (s *Store) AddPartitions(ctx context.Context, ses control.Session, id tiers.TopicID, n int32, replicas ...[]tiers.NodeID) (control.Topic, error) {
	return s.updateTopic(ctx, "add partitions", ses, id, func(tx txn, t *control.Topic) (bool, error) {
		if err := control.CheckCount(t.Name, len(t.Partitions), n); err != nil {
			return false, err
		}
		if err := checkReplicas(tx, t.Name, int(n)-len(t.Partitions), replicas); err != nil {
			return false, err
		}
		epoch, err := nextEpoch(tx)
		if err != nil {
			return false, err
		}
		more := control.NewPartitions(ses.Node, epoch, int32(len(t.Partitions)), n, replicas)
		return true, insertPartitions(tx, id, t.Grow(more))
	})
}

// SetConfigs replaces a topic's configs.
func (s *Store) SetConfigs(ctx context.Context, ses control.Session, id tiers.TopicID, ifRev control.Rev, configs map[string]string) (control.Topic, error) {
	const op = opSetConfigs
	return s.updateTopic(ctx, op, ses, id, func(tx txn, t *control.Topic) (bool, error) {
		if err := control.CheckConfigs(op, t.Name, configs); err != nil {
			return false, err
		}
		if err := control.CheckRev(op, *t, ifRev); err != nil {
			return false, err
		}
		if maps.Equal(t.Configs, configs) {
			return false, nil
		}
		deleted := t.SetConfigs(configs)
		if deleted {
			if err := freeName(tx, *t); err != nil {
				return false, err
			}
		}
		if err := tx.Exec("DELETE FROM configs WHERE topic = $1", id[:]); err != nil {
			return false, err
		}
		return true, insertConfigs(tx, *t)
	})
}

// freeName stores the new name of a deleted topic, and fences its clients from the next topic of the old one.
func freeName(tx txn, t control.Topic) error {
	err := tx.Exec("UPDATE topics SET name = $1, clash = $2 WHERE id = $3", t.Name, control.ClashKey(t.Name), t.ID[:])
	if err != nil {
		return err
	}
	return raiseEpoch(tx, t.EpochAfter(0))
}

// DeleteTopic removes a topic. The same transaction marks its segments as pending deletion (see
// Doomed), so a crash cannot orphan their objects.
func (s *Store) DeleteTopic(ctx context.Context, ses control.Session, id tiers.TopicID) (rev control.Rev, err error) {
	const op = opDeleteTopic
	err = s.write(ctx, op, func(tx txn) (err error) {
		if err = checkSession(tx, op, ses); err != nil {
			return err
		}
		t, err := readTopic(tx, op, id)
		if err = cmp.Or(err, control.CheckAsOf(op, ses, t)); err != nil {
			return err
		}
		if t.Rev, err = nextRev(tx); err != nil {
			return err
		}
		rev = t.Rev
		if err := tx.Exec("UPDATE segments SET doomed = 1, state = $1 WHERE topic = $2", int64(tiers.DeleteStarted), id[:]); err != nil {
			return err
		}
		for _, sql := range []string{
			"DELETE FROM topics WHERE id = $1", "DELETE FROM configs WHERE topic = $1",
			"DELETE FROM partitions WHERE topic = $1", "DELETE FROM offsets WHERE topic = $1",
		} {
			if err := tx.Exec(sql, id[:]); err != nil {
				return err
			}
		}
		if err := raiseEpoch(tx, t.EpochAfter(0)); err != nil {
			return err
		}
		return recordTopic(tx, t, true)
	})
	if err != nil {
		return 0, err
	}
	return rev, nil
}

// Purge starts new history generations for partitions. The same transaction deletes the committed
// offsets of older generations and marks their segments as pending deletion.
func (s *Store) Purge(ctx context.Context, ses control.Session, id tiers.TopicID, to map[int32]tiers.HistoryGen) (control.Topic, error) {
	return s.updateTopic(ctx, opPurge, ses, id, func(tx txn, t *control.Topic) (bool, error) {
		changed, err := t.Purge(to)
		if err != nil {
			return false, err
		}
		for _, i := range changed {
			if err := savePurge(tx, id, t.Partitions[i]); err != nil {
				return false, err
			}
		}
		return len(changed) > 0, nil
	})
}

// RepeatPurge replaces a partition's row with one in a later history, with the effects of Purge.
func RepeatPurge(
	ctx context.Context, s *Store, ses control.Session, id tiers.PartitionID,
	edit func(control.Partition) control.Partition,
) error {
	_, err := s.updateTopic(ctx, opPurge, ses, id.Topic, func(tx txn, t *control.Topic) (bool, error) {
		if id.Index < 0 || int(id.Index) >= len(t.Partitions) {
			return false, tiers.E(tiers.UnknownTopicOrPartition, opPurge, t.Name, "partition %d does not exist", id.Index)
		}
		p := edit(t.Partitions[id.Index])
		if p.Gen <= t.Partitions[id.Index].Gen {
			return false, nil
		}
		t.Partitions[id.Index] = p
		return true, savePurge(tx, id.Topic, p)
	})
	return err
}

// savePurge stores the new history of p, and ends the segments and committed offsets of the earlier ones.
func savePurge(tx txn, id tiers.TopicID, p control.Partition) error {
	const (
		begin = "UPDATE partitions SET gen = $3, epoch = $4, first_epoch = $5, seal = $6, log_start = 0 " +
			"WHERE topic = $1 AND idx = $2"
		doom = "UPDATE segments SET doomed = 1, state = $4 WHERE topic = $1 AND idx = $2 AND gen < $3"
	)
	at := []any{id[:], int64(p.Index), int64(p.Gen)}
	return cmp.Or(
		tx.Exec(begin, append(at, int64(p.Epoch), int64(p.FirstEpoch), encodeSeal(p.Seal))...),
		tx.Exec(doom, append(at, int64(tiers.DeleteStarted))...),
		tx.Exec("DELETE FROM offsets WHERE topic = $1 AND idx = $2 AND gen < $3", at...),
	)
}

// Topics returns all topics sorted by name.
func (s *Store) Topics(ctx context.Context) (out []control.Topic, err error) {
	err = s.read(ctx, "list topics", func(tx txn) (err error) {
		out, err = readTopics(tx, nil)
		return err
	})
	slices.SortFunc(out, func(a, b control.Topic) int { return strings.Compare(a.Name, b.Name) })
	return out, err
}
